// Imports the store for `require("holdfast/embedded")`. The `import()` has a file of its own,
// because it only works in a module that Node's own loader has loaded.

module.exports = () => import("../../bundle/coordinator/embedded/stores.js");
