// Reports the error for a store whose table is damaged.
import { writeFileSync } from "node:fs";
import { open } from "holdfast/embedded";
import { PATIENT, report } from "./holdfast.mjs";

await (await open("damaged", PATIENT)).close();
writeFileSync("damaged/up/A/table/data.mdb", "not a table");
await open("damaged", PATIENT).catch(({ code }) => report(code));
