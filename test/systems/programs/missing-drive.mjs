// Reports the error for a path of which not even the root exists.
import { open } from "holdfast/embedded";
import { report } from "./holdfast.mjs";

await open("Q:/shop/data").catch(({ code }) => report(code));
