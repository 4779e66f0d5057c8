// Parses `--state`: the endpoints, key prefix and credentials of an etcd.

import { formatAddress, parseAddress } from "../../../shared/model/address.ts";
import { readSecretFile } from "../../../shared/net/security.ts";

const PREFIX_DEFAULT = "holdfast";
const LOCATION = /^(?<scheme>etcds?):\/\/(?:(?<user>[^@/:]+)@)?(?<members>[^@/]+)(?:\/(?<prefix>.*))?$/;
const PREFIX = /^[\w.-]+(?:\/[\w.-]+)*$/;

export interface EtcdLocation {
  /** `host:port` of each known member. */
  readonly endpoints: readonly string[];
  readonly prefix: string;
  /** As shown to users. */
  readonly location: string;
  readonly tls: boolean;
  /** Undefined without authentication. */
  readonly login?: EtcdLogin;
}

export interface EtcdLogin {
  readonly name: string;
  readonly password: string;
}

/**
 * Parses `etcd://host:port,host:port/prefix`. The default prefix is `holdfast`. `etcds://` means
 * TLS, and `etcds://user@host:port` names a user.
 * @param passwordFile Contains that user's password.
 * @throws Error that says what is wrong and what is expected
 */
export function parseEtcdLocation(text: string, passwordFile?: string): EtcdLocation {
  const { scheme, user, members, prefix: given = "" } = LOCATION.exec(text)?.groups ?? {};
  const prefix = given.replace(/\/$/, "") || PREFIX_DEFAULT;
  if (members === undefined || !PREFIX.test(prefix)) {
    throw new Error(
      `${JSON.stringify(text)} is not the address of an etcd; expected etcd://host:port,host:port or etcd://host:port/prefix, or etcds:// for TLS`,
    );
  }
  if ((user === undefined) !== (passwordFile === undefined)) {
    throw new Error("a user of etcd needs --state etcds://user@host:port and --state-password-file");
  }
  const endpoints = members.split(",").map((member) => formatAddress(parseAddress(member)));
  return {
    endpoints,
    prefix,
    location: `${scheme}://${endpoints.join(",")}/${prefix}`,
    tls: scheme === "etcds",
    ...(user !== undefined &&
      passwordFile !== undefined && { login: { name: user, password: readPassword(passwordFile) } }),
  };
}

/** The first line of the file. */
function readPassword(file: string): string {
  return readSecretFile(file, "password file").split(/\r?\n/, 1)[0] ?? "";
}
