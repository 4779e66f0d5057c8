// What the table shows. It is kept in the page's address, so that links, reloads and Back work.

/**
 * @typedef {object} Place
 * @property {string} collection With its prefix, such as `shop/users`. Empty if none is chosen.
 * @property {string} tenant
 * @property {string} index Empty for all records, and `id` for a single one.
 * @property {string[]} values As they were typed, one for each `by` field of the index.
 * @property {boolean} reverse
 */

export const isAtRecords = () => /^#records(?:\?|$)/.test(location.hash);

/** @returns {Place} */
export function currentPlace() {
  const query = new URLSearchParams(location.hash.slice("#records".length));
  return {
    collection: query.get("collection") ?? "",
    tenant: query.get("tenant") ?? "",
    index: query.get("index") ?? "",
    values: query.getAll("value"),
    reverse: query.has("reverse"),
  };
}

/** @param {Partial<Place>} place */
export function linkTo({ values = [], ...place }) {
  const given = Object.entries(place).filter(([, value]) => value);
  const query = new URLSearchParams(given.map(([name, value]) => [name, String(value)]));
  for (const value of values) query.append("value", value);
  return `#records?${query}`;
}
