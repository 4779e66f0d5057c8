// The data beside the text of a message to the operator, for the log and the console.

/** What it is about. */
export type NoticeSubject = "coordinator" | "node" | "operation" | "client" | "clock";

/** Its colour in the console. A notice without a tone is neutral. */
export type Tone = "good" | "warn" | "bad";
