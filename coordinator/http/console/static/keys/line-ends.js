// A text area turns all line ends into \n. When the text is saved, each line gets its own end back.

const ENDS = /\r\n?|\n/g;

/**
 * @param stored The text before it was edited.
 * @param edited The text of the text area.
 */
export function withLineEnds(stored, edited) {
  const ends = stored.match(ENDS) ?? [];
  const before = stored.split(ENDS);
  const after = edited.split("\n");
  const shift = before.length - after.length;
  let same = 0; // unchanged lines at the beginning
  while (same < after.length && after[same] === before[same]) same++;
  let last = after.length - 1; // and at the end
  while (last >= same && after[last] === before[last + shift]) last--;
  const endOf = (line) => (line < same ? ends[line] : line > last ? ends[line + shift] : undefined) ?? ends[0] ?? "\n";
  const text = after.map((content, line) => (line === after.length - 1 ? content : content + endOf(line))).join("");
  // With mixed ends, a \r can meet the \n of the next empty line, and both would be one end.
  return text.replace(ENDS, "\n") === edited ? text : edited;
}
