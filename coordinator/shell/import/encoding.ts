// The option --encoding of `import` and `records import`.

import { shellWord } from "../../../shared/text.ts";
import type { Arguments, OptionSpec } from "../command.ts";
import { UsageError } from "../failure.ts";
import { safeText, truncate } from "../text.ts";

export const ENCODING: OptionSpec = {
  name: "encoding",
  value: "label",
  help: "to import, such as windows-1252; default: utf-8",
};

export const ENCODING_EXAMPLES =
  "--encoding windows-1252 (Western European), --encoding windows-1251 (Cyrillic) or --encoding shift_jis";

/** The command that reads a file, as it would read standard input. */
export interface Importer {
  /** Without the program and the options, such as `records users import -`. */
  readonly command: string;
  readonly options: Arguments["options"];
}

/** @throws UsageError */
export async function checkEncoding({ encoding }: Arguments["options"]): Promise<void> {
  if (encoding === undefined) return;
  const { encodingName } = await import("../../../shared/decode.ts");
  if (encodingName(encoding) !== undefined) return;
  throw new UsageError(`unknown encoding "${safeText(truncate(encoding, 40))}"`, {
    hint: `use a label of the Encoding Standard, as in ${ENCODING_EXAMPLES}`,
  });
}

export function pipedCommand({ command, options }: Importer): string {
  const words = Object.entries(options).flatMap(([name, value]) => [`--${name}`, ...(value === "" ? [] : [value])]);
  return ["./runtime", command, ...words.map(shellWord)].join(" ");
}
