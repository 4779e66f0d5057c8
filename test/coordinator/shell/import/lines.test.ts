// How `import` splits its input into lines.
import { Readable } from "node:stream";
import fc from "fast-check";
import { expect, test } from "vitest";
import { textsOf } from "../../../../coordinator/shell/import/decode-text.ts";
import { linesOf } from "../../../../coordinator/shell/import/lines.ts";

test.each(["\n", "\r\n", "\r"])("lines that end with %j are streamed, so a file can have any size", async (end) => {
  let chunksRead = 0;
  const chunks = async function* (): AsyncGenerator<Uint8Array> {
    for (; chunksRead < 100; chunksRead++) yield Buffer.from(`apple,123${end}`.repeat(100));
  };
  expect((await linesOf(textsOf(chunks())).next()).value).toEqual({ number: 1, text: `apple,123${end}` });
  expect(chunksRead).toBe(0);
});

test("the lines do not depend on where the chunks end", async () => {
  const pieces = fc.array(fc.string({ unit: fc.constantFrom("a", "é", "\r", "\n"), maxLength: 4 }));
  await fc.assert(
    fc.asyncProperty(pieces, async (more) => {
      const texts = ["header\n", ...more];
      const lines: string[] = [];
      for await (const { text } of linesOf(Readable.from(texts))) lines.push(text);
      expect(lines).toEqual(texts.join("").split(/(?<=\n)|(?<=\r)(?!\n)/));
    }),
  );
});
