// Offers the tenants of a collection: as suggestions in the form, and as links in an empty table.
import { call } from "../api.js";
import { el, keyText } from "../format.js";
import { linkTo } from "./place.js";

const LINKS_MAX = 20;

/** @typedef {{ tenants: string[], partial: boolean }} Found */

export const tenantSuggestions = el("datalist", { id: "records-tenants" });

/** The number of the latest search. Earlier ones suggest nothing. */
let attempt = 0;

/** Never rejects: a tenant can also be typed. @returns {Promise<Found>} */
export async function findTenants(collection) {
  const own = ++attempt;
  tenantSuggestions.replaceChildren();
  const path = `/console/tenants?${new URLSearchParams({ collection })}`;
  const found = await call("GET", path).catch(() => ({ tenants: [], partial: true }));
  if (own === attempt) tenantSuggestions.append(...found.tenants.map((value) => el("option", { value })));
  return found;
}

/**
 * Links to the same query in the other tenants.
 * @param {import("./place.js").Place} place
 * @param {Found} found
 */
export function tenantLinks(place, { tenants, partial }) {
  const others = tenants.filter((tenant) => tenant !== place.tenant);
  if (others.length === 0) return undefined;
  const link = (tenant) => el("li", el("a", { href: linkTo({ ...place, tenant }) }, keyText(tenant)));
  return el(
    "div.records-tenants",
    el("p", "These tenants have records of their own:"),
    el("ul", ...others.slice(0, LINKS_MAX).map(link)),
    (partial || others.length > LINKS_MAX) && el("p.muted.small", "For any other tenant, type its name above."),
  );
}
