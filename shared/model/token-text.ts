// Finds applications' tokens in text that a user has typed, to keep them out of errors, logs and
// the shell's history. A part of a token counts, too.

import { APP_TOKEN_START } from "./applications.ts";

const TOKEN = new RegExp(`${APP_TOKEN_START}[0-9a-f]{8,}`, "gi");

export function hasAppToken(text: string): boolean {
  return text.search(TOKEN) >= 0;
}

export function withoutAppTokens(text: string): string {
  return text.replace(TOKEN, `${APP_TOKEN_START}…`);
}
