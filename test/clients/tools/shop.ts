// The program of docs/tutorial.md, changed as its section "Without a server" says.
import fs from "node:fs";
import { expect } from "vitest";
import { codeBlocks } from "../../docs/markdown.ts";
import type { Server } from "./project.ts";

const PAGE = new URL("../../../docs/tutorial.md", import.meta.url);

export interface ShopPorts {
  readonly shop: number;
  /** These two are the options of `open`. */
  readonly port: number;
  readonly http: number;
}

export function shopSource({ shop, port, http }: ShopPorts): string {
  const blocks = codeBlocks({ path: PAGE.pathname, text: fs.readFileSync(PAGE, "utf8") });
  const program = (blocks.find(({ language }) => language === "js")?.text ?? "")
    .replace(/connect\(.*\);/, `open("./data", ${JSON.stringify({ timeoutMs: 60_000, port, http })});`)
    .replace('listen(3000, "localhost")', `listen(${shop}, "127.0.0.1", () => console.log("listening"))`);
  return `import { open } from "holdfast/embedded";\n${program}`;
}

/** Orders tea, and waits for the worker's mail. */
export async function buy(server: Server, { shop }: ShopPorts, user: string): Promise<void> {
  const answer = await fetch(`http://127.0.0.1:${shop}/orders?user=${user}&item=tea`, { method: "POST" });
  expect(await answer.text()).toBe("Thank you!");
  await expect.poll(() => server.printed).toContain(`Thank you, ${user}`);
}
