// The driver's watch, with a real cluster in this process.
import { expect, onTestFinished, test } from "vitest";
import { startCluster } from "../../support/test-cluster.ts";
import { storageDriver } from "../../../shared/adapters/unstorage.ts";
import { PATIENT } from "../../support/patient.ts";
import { soon } from "../../support/polling.ts";

test("an error of the listener reaches the application, and the watch continues", async () => {
  const cluster = await startCluster();
  onTestFinished(() => cluster.close());
  const uncaught: string[] = [];
  process.setUncaughtExceptionCaptureCallback(({ message }) => void uncaught.push(message));
  onTestFinished(() => process.setUncaughtExceptionCaptureCallback(null));
  const driver = storageDriver(await cluster.connect(PATIENT));
  const stop = await driver.watch((_event, key) => {
    throw new Error(key);
  });
  await driver.setItem("first", "1");
  await soon(() => expect(uncaught).toEqual(["first"]));
  await driver.setItem("second", "1");
  await soon(() => expect(uncaught).toEqual(["first", "second"]));
  stop();
});
