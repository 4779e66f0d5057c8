// The terminal's progress bar for long operations.

import cliProgress from "cli-progress";
import type { OperationStatus } from "../../../shared/protocol/answers/rebalance.ts";
import { progressText } from "../operations.ts";
import { truncate } from "../text.ts";

export interface ProgressBar {
  update(status: OperationStatus): void;
  /** Shows a text instead of a bar. */
  note(text: string): void;
  /** Removes the bar, so that something else can be printed. The next update shows it again. */
  hide(): void;
}

const BAR_CELLS = 16;

/** Carriage return, and erase to the end of the line. */
const LINE_START = "\r\u001b[K";

export function progressBar(terminal: NodeJS.WritableStream & { readonly columns?: number }): ProgressBar {
  let bar: cliProgress.SingleBar | undefined;
  let hasNote = false;
  return {
    note: (text) => {
      // Only the last row of a wrapped line would be erased.
      terminal.write(LINE_START + truncate(text, (terminal.columns || Infinity) - 1));
      hasNote = true;
    },
    update: (status) => {
      const payload = { text: progressText(status) };
      if (status.slotsTotal === 0) return;
      if (bar === undefined) {
        bar = newBar(terminal);
        bar.start(status.slotsTotal, status.slotsMoved, payload);
      } else {
        bar.setTotal(status.slotsTotal);
        bar.update(status.slotsMoved, payload);
      }
    },
    hide: () => {
      bar?.stop();
      bar = undefined;
      if (hasNote) terminal.write(LINE_START);
      hasNote = false;
    },
  };
}

function newBar(stream: NodeJS.WritableStream): cliProgress.SingleBar {
  return new cliProgress.SingleBar({
    stream,
    format: "{bar} {percentage}% {text}",
    barsize: BAR_CELLS,
    barCompleteChar: "█",
    barIncompleteChar: "░",
    clearOnComplete: true,
    linewrap: true, // do not change the terminal's own setting
    gracefulExit: false, // the shell handles Ctrl-C
    fps: 10,
  });
}
