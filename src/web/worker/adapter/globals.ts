/** Defines the global variables of Node.js that the simulator uses. Import this file first. */

// The path selects the npm package instead of the runtime's module of the same name.
import { Buffer } from "buffer/index.js";

// Unlike Node.js, the package cannot search for a plain Uint8Array, which recovery does.
// oxlint-disable-next-line typescript/unbound-method -- It is called with `this` below.
const { indexOf } = Buffer.prototype;
Buffer.prototype.indexOf = function (value, ...rest) {
  return indexOf.call(this, value instanceof Uint8Array ? Buffer.from(value) : value, ...rest);
};

Object.assign(globalThis, {
  Buffer,
  // The platform only decides how suggested commands are quoted.
  process: { platform: "linux" },
});
