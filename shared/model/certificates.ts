// TLS certificate reports, and the expiry warnings made from them for `status`, the log and the
// metrics. net/tls-files.ts reads the files.

import { type Family, gauge } from "../metrics/families.ts";

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
/** deploy/alerts.yaml has the same number. */
export const EXPIRY_WARNING_MS = 14 * DAY_MS;
export const RELOAD_ERROR_CHARS_MAX = 512;

export const CERTIFICATE_PARTS = ["leaf", "intermediate", "ca"] as const;
export type CertificatePart = (typeof CERTIFICATE_PARTS)[number];

export interface CertificateReport {
  /** The earliest expiry in the chain, in ms since 1970. */
  readonly expiresAt: number;
  /** The certificate that expires first. */
  readonly part: CertificatePart;
  /** Why the files on disk are not the ones in use. Absent if they are. */
  readonly reloadError?: string;
}

export interface CertificateStatus extends CertificateReport {
  /** `node A` or `coordinator db1:7401`. */
  readonly holder: string;
  /** By the leader's clock. Negative if it has expired. */
  readonly expiresInMs: number;
}

const PART_NAMES: Readonly<Record<CertificatePart, string>> = {
  leaf: "certificate",
  intermediate: "intermediate certificate",
  ca: "CA certificate",
};

/**
 * Parses another process's report. Undefined if it is missing or unreadable: a bad report never
 * causes a message to be refused.
 */
export function parseReport(sent: unknown): CertificateReport | undefined {
  const { expiresAt, part: named, reloadError } = (sent ?? {}) as Readonly<Record<string, unknown>>;
  const part = CERTIFICATE_PARTS.find((known) => known === named);
  if (typeof expiresAt !== "number" || !Number.isSafeInteger(expiresAt) || part === undefined) return undefined;
  if (typeof reloadError !== "string") return { expiresAt, part };
  return { expiresAt, part, reloadError: reloadError.slice(0, RELOAD_ERROR_CHARS_MAX) };
}

/** `the CA certificate of node A expires in 13 days`. */
export function expiryText(part: CertificatePart, holder: string, expiresInMs: number): string {
  const when = expiresInMs < 0 ? "has expired" : `expires in ${spanText(expiresInMs)}`;
  return `the ${PART_NAMES[part]} of ${holder} ${when}`;
}

function spanText(ms: number): string {
  if (ms >= 2 * DAY_MS) return `${Math.floor(ms / DAY_MS)} days`;
  return ms >= 2 * HOUR_MS ? `${Math.floor(ms / HOUR_MS)} hours` : "less than 2 hours";
}

/** The warning for operators, or undefined if there is none. */
export function certificateProblem(certificates: readonly CertificateStatus[]): string | undefined {
  const expiring = certificates.filter(({ expiresInMs }) => expiresInMs < EXPIRY_WARNING_MS);
  const stale = certificates.filter(({ reloadError }) => reloadError !== undefined);
  const problems = [
    ...sentences(expiring, ({ part, expiresInMs }, holders) => expiryText(part, holders, expiresInMs)),
    ...sentences(stale, ({ reloadError }, holders) => `${holders} cannot reload: ${reloadError}`),
  ];
  if (problems.length === 0) return undefined;
  return [...problems, "replace the files, which needs no restart"].join("; ");
}

/** Processes often share their files, so those with the same problem share a sentence. */
function sentences(
  certificates: readonly CertificateStatus[],
  sentenceOf: (certificate: CertificateStatus, holders: string) => string,
): string[] {
  const groups = new Map<string, { readonly first: CertificateStatus; readonly holders: string[] }>();
  for (const certificate of certificates) {
    const problem = sentenceOf(certificate, "");
    const group = groups.get(problem) ?? { first: certificate, holders: [] };
    group.holders.push(certificate.holder);
    groups.set(problem, group);
  }
  return [...groups.values()].map(({ first, holders }) => sentenceOf(first, holders.join(", ")));
}

export function expiryFamily(
  certificates: readonly Pick<CertificateStatus, "holder" | "part" | "expiresAt">[],
): Family {
  return gauge(
    "kv_certificate_expiry_timestamp_seconds",
    "When the first TLS certificate in the holder's chain expires: leaf, intermediate or ca",
    ...certificates.map(({ holder, part, expiresAt }) => ({ labels: { holder, part }, value: expiresAt / 1_000 })),
  );
}

/** The expiry metric of one process. It has no samples if the process does not use TLS. */
export function ownExpiryFamily(holder: string, report: CertificateReport | undefined): Family {
  return expiryFamily(report ? [{ holder, ...report }] : []);
}
