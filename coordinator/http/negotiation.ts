// Content negotiation: which media type the client prefers (RFC 9110, 12.5.1). Supports quality
// values and wildcards, and ignores other parameters.

interface Range {
  readonly type: string;
  readonly quality: number;
}

/**
 * @param offered Media types in lower case. The first is used if the client has no preference.
 * @returns undefined if the client accepts none of them
 */
export function preferred<Type extends string>(accept: string | undefined, offered: readonly Type[]): Type | undefined {
  if (accept === undefined || accept.trim() === "") return offered[0];
  const ranges = accept.split(",").map(rangeOf);
  let best: { readonly type: Type; readonly quality: number } | undefined;
  for (const type of offered) {
    const quality = qualityOf(type, ranges);
    if (quality > (best?.quality ?? 0)) best = { type, quality };
  }
  return best?.type;
}

/** Whether the client asks for this very type. A wildcard, which curl sends, does not count. */
export function asksFor(accept: string | undefined, type: string): boolean {
  const ranges = accept?.split(",").map(rangeOf) ?? [];
  return ranges.some((range) => range.type === type && range.quality > 0);
}

function rangeOf(text: string): Range {
  const [type = "", ...parameters] = text.split(";").map((part) => part.trim().toLowerCase());
  const q = parameters.find((parameter) => parameter.startsWith("q="))?.slice(2);
  const quality = q === undefined ? 1 : Number(q);
  return { type, quality: Number.isFinite(quality) ? quality : 0 };
}

/** From the most specific range that matches. 0 if none does. */
function qualityOf(type: string, ranges: readonly Range[]): number {
  const family = `${type.split("/", 1)[0]}/*`;
  for (const candidate of [type, family, "*/*"]) {
    const range = ranges.find((one) => one.type === candidate);
    if (range) return range.quality;
  }
  return 0;
}
