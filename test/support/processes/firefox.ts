// The system's Firefox, without a driver: it opens one page, which reports to the test's own server.
//
// Tests are skipped if Firefox is not installed.
import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";

/** The path of Firefox. Undefined if it is not installed. */
export const FIREFOX = ["/usr/bin/firefox-esr", "/usr/bin/firefox"].find((place) => fs.existsSync(place));

/** A fresh profile would contact Mozilla's services. Without DNS, it reaches only IP addresses. */
const PREFERENCES = {
  "network.dns.disabled": true,
  "network.trr.mode": 5,
  "network.proxy.type": 0,
  "network.captive-portal-service.enabled": false,
  "network.connectivity-service.enabled": false,
  "network.manage-offline-status": false,
  "network.prefetch-next": false,
  "app.normandy.enabled": false,
  "app.update.disabledForTesting": true,
  "browser.aboutwelcome.enabled": false,
  "browser.newtabpage.enabled": false,
  "browser.newtab.preload": false,
  "browser.region.network.url": "",
  "browser.region.update.enabled": false,
  "browser.safebrowsing.blockedURIs.enabled": false,
  "browser.safebrowsing.downloads.enabled": false,
  "browser.safebrowsing.malware.enabled": false,
  "browser.safebrowsing.phishing.enabled": false,
  "browser.safebrowsing.update.enabled": false,
  "browser.search.update": false,
  "browser.shell.checkDefaultBrowser": false,
  "browser.startup.homepage_override.mstone": "ignore",
  "browser.topsites.contile.enabled": false,
  "datareporting.healthreport.uploadEnabled": false,
  "datareporting.policy.dataSubmissionEnabled": false,
  "datareporting.usage.uploadEnabled": false,
  "dom.push.connection.enabled": false,
  "extensions.blocklist.enabled": false,
  "extensions.getAddons.cache.enabled": false,
  "extensions.systemAddon.update.enabled": false,
  "extensions.update.enabled": false,
  "media.gmp-manager.updateEnabled": false,
  "services.settings.server": "data:,#remote-settings-dummy/v1",
  "termsofuse.bypassNotification": true,
  "toolkit.telemetry.enabled": false,
  "toolkit.telemetry.server": "",
};

/** Opens a page at an IP address. Returns a function that ends the browser. */
export function openInFirefox(url: string): () => Promise<void> {
  if (FIREFOX === undefined) throw new Error("Firefox is not installed");
  const profile = fs.mkdtempSync(path.join(os.tmpdir(), "holdfast-firefox-"));
  const lines = Object.entries(PREFERENCES).map(([name, value]) => `user_pref("${name}", ${JSON.stringify(value)});\n`);
  fs.writeFileSync(path.join(profile, "user.js"), lines.join(""));
  // Firefox ignores `services.settings.server` unless it is kept to local connections.
  const env = { ...process.env, HOME: profile, MOZ_DISABLE_NONLOCAL_CONNECTIONS: "1", MOZ_CRASHREPORTER_DISABLE: "1" };
  const child = spawn(FIREFOX, ["--headless", "--no-remote", "--profile", profile, url], { env, stdio: "ignore" });
  const exited = once(child, "exit");
  return async () => {
    child.kill("SIGKILL"); // its content processes end with it
    await exited;
    fs.rmSync(profile, { recursive: true, force: true, maxRetries: 10 });
  };
}
