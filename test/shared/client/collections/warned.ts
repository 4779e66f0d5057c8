// Records the warnings of collections. A process emits each only once, and runs many tests, so this
// resets that memory.
import { afterEach, beforeEach, vi } from "vitest";
import { warned as emitted } from "../../../../shared/client/warnings/warnings.ts";

const codes = new Set<string>();

export function useWarnings(): void {
  beforeEach(() => {
    warned();
    vi.spyOn(process, "emitWarning").mockImplementation((_text, options) => {
      codes.add(String(options?.code).replace("HOLDFAST_", ""));
    });
  });
  afterEach(() => void vi.restoreAllMocks());
}

/** The codes since the last call, without `HOLDFAST_`. */
export function warned(): string[] {
  const taken = [...codes];
  codes.clear();
  emitted.clear();
  return taken;
}
