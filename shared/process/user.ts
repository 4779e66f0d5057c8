// The user of this process. `os.userInfo` throws for an id that is not in /etc/passwd, as under
// `docker run --user`.

/** The id that owns the files which this process creates. Windows has none: -1. */
export function userId(): number {
  return process.geteuid?.() ?? -1;
}
