// How the bytes of a file become text.
import { Readable } from "node:stream";
import fc from "fast-check";
import { expect, test } from "vitest";
import { textsOf } from "../../../../coordinator/shell/import/decode-text.ts";
import { JAPANESE, SAMPLES, UTF_16, UTF_8 } from "../../../support/encodings.ts";

interface Read {
  readonly text: string;
  readonly error?: unknown;
}

/** @param sizes Of the chunks, in turn. */
async function read(bytes: Buffer, encoding: string, sizes: readonly number[] = [Infinity]): Promise<Read> {
  const chunks: Buffer[] = [];
  for (let rest = bytes; rest.length > 0; rest = rest.subarray(chunks.at(-1)?.length))
    chunks.push(rest.subarray(0, sizes[chunks.length % sizes.length]));
  let text = "";
  try {
    for await (const more of textsOf(Readable.from(chunks), { command: "import -", options: { encoding } }))
      text += more;
    return { text };
  } catch (error) {
    return { text, error };
  }
}

const SIZES = fc.array(fc.oneof(fc.integer({ min: 1, max: 9 }), fc.constant(Infinity)), { minLength: 1 });

function textsWith(word: string): fc.Arbitrary<string> {
  return fc.array(fc.constantFrom("a", word, "\r", "\n", "\r\n"), { maxLength: 40 }).map((parts) => parts.join(""));
}

test.for(SAMPLES)("$label is read exactly, wherever the chunks end", async ({ label, word, encode }) => {
  const property = fc.asyncProperty(textsWith(word), SIZES, async (text, sizes) => {
    expect(await read(encode(text), label, sizes)).toEqual({ text });
  });
  await fc.assert(property);
});

test.for([UTF_8, ...UTF_16])("the mark of $label overrides any label, and is dropped once", async (sample) => {
  const property = fc.asyncProperty(textsWith(sample.word), fc.constantFrom(...SAMPLES), SIZES, async (...drawn) => {
    const [rest, { label }, sizes] = drawn;
    expect(await read(sample.encode(`\uFEFF\uFEFF${rest}`), label, sizes)).toEqual({ text: `\uFEFF${rest}` });
  });
  await fc.assert(property);
});

test.for(SAMPLES.filter(({ invalid }) => invalid))(
  "$label ends before the first bad byte, and names its line",
  async ({ label, word, encode, invalid = Buffer.alloc(0) }) => {
    const property = fc.asyncProperty(textsWith(word), textsWith(word), SIZES, async (before, after, sizes) => {
      const bytes = Buffer.concat([encode(before), invalid, encode(`\n${after}`)]);
      const start = `^:${before.split(/\r\n?|\n/).length}: the text is not valid ${label}$`;
      const error = { message: expect.stringMatching(new RegExp(start, "i")) as string };
      expect(await read(bytes, label, sizes)).toMatchObject({ text: before, error });
    });
    await fc.assert(property);
  },
);

test.for([UTF_8, ...UTF_16, JAPANESE])("$label that ends within a character is refused", async (sample) => {
  const { error } = await read(sample.encode(`a\n${sample.word}`).subarray(0, -1), sample.label);
  expect(error).toMatchObject({ message: expect.stringMatching(/^:2: the text is not valid/) as string });
});
