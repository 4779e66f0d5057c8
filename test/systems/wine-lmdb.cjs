// Takes the place of the package `lmdb` under Wine, and calls its real binary for Windows.
//
// LMDB maps more than its file, and lets the map grow with it. Wine 8 cannot do that. So the file
// gets its final size at once, and LMDB maps it in chunks.
const { statSync, truncateSync } = require("node:fs");
const path = require("node:path");
const lmdb = require("lmdb-for-windows");

const FILE_BYTES = 256 * 1024 * 1024;

exports.asBinary = lmdb.asBinary;
exports.open = (given) => {
  const options = { ...given, remapChunks: true, mapSize: FILE_BYTES };
  const file = path.join(options.path, "data.mdb");
  if (statSync(file).size === 0) void lmdb.open(options).close(); // writes the header
  truncateSync(file, FILE_BYTES);
  return lmdb.open(options);
};
