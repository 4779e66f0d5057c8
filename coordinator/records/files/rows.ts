// What the readers of all formats return.
import type { Fields } from "../../../shared/json.ts";

/** `place` is such as `row 3`, as a spreadsheet counts, or `line 3`. */
export type Row = { readonly place: string } & ({ readonly fields: Fields } | { readonly problem: string });
