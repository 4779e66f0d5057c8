// Windows is for developing applications: the client library, the shell, `open` and test clusters
// run there. Servers do not, because they rely on signals and Unix sockets.
//
// What differs for files is in file-system.ts, and the directory's lock is in kernel-lock.ts.

export const IS_WINDOWS = process.platform === "win32";

/** @param program As the user knows it, such as `up`. @throws Error on Windows */
export function refuseOnWindows(program: string): void {
  if (IS_WINDOWS) throw new Error(`${program} does not run on Windows, so start it in WSL 2 or on Linux`);
}
