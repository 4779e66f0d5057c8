// Stands in for `Array.fromAsync`, which Node.js 20 lacks.

export async function toArray<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const found: Item[] = [];
  for await (const item of items) found.push(item);
  return found;
}
