// Who is signed in (see Viewer in ../traffic.ts). Modules that import this one wait for the answer.
import { call } from "./api.js";

const RETRY_MS = 1_000;

/** @type {{ app?: string, token?: string, prefix: string, readOnly: boolean }} */
export const viewer = await ask();
export const isOperator = viewer.app === undefined;

/**
 * A browser has one password for all tabs, so another tab may have signed in with another token.
 */
export function reloadUnless({ app, token, prefix, readOnly }) {
  const isSame = app === viewer.app && token === viewer.token && prefix === viewer.prefix;
  if (isSame && readOnly === viewer.readOnly) return true;
  location.reload();
  return false;
}

async function ask() {
  for (;;) {
    try {
      return await call("GET", "/console/viewer");
    } catch (error) {
      if (error.code === "UNAUTHORIZED") throw error; // each attempt would ask for the password again
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    }
  }
}
