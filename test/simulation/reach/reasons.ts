// Why random runs do not reach some of the code (report.ts).
import type { Reason } from "./report.ts";

export const REASONS: readonly Reason[] = [];
