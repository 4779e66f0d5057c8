// The error for a wrong command, or a wrong file that it names. `./runtime` then exits with 2.

/** A mistake in the command. Nothing was sent. */
export class UsageError extends Error {
  /** What to type instead. May be empty. */
  readonly hint: string;

  constructor(message: string, options: { readonly hint?: string } = {}) {
    super(message);
    this.name = "UsageError";
    this.hint = options.hint ?? "";
  }
}

/** A file cannot be used at all, so the error is not about its content. */
export class FileAccessError extends UsageError {}
