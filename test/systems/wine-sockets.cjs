// For `node --require` under Wine 8, which lacks the socket option for the delay of TCP keep-alive.
// If it is set before `connect`, that fails.
const { Socket } = require("node:net");

Socket.prototype.setKeepAlive = function () {
  return this;
};
