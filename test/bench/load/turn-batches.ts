// Collects what callers ask for in one turn of the event loop, and sends it as one command. A
// careful application does this for a store whose client does not do it by itself.

/**
 * @param send Sends a group. Its answers have the order of the group.
 * @param most Size of the largest group.
 * @returns what a caller calls instead of sending its own command
 */
export function inBatches<Asked, Answer>(
  send: (group: readonly Asked[]) => Promise<readonly Answer[]>,
  most = Infinity,
): (asked: Asked) => Promise<Answer> {
  let group: Asked[] = [];
  let answers: Promise<readonly Answer[]> | undefined;
  return async (asked) => {
    if (answers === undefined || group.length === most) {
      const mine: Asked[] = [];
      group = mine;
      answers = new Promise(setImmediate).then(() => {
        if (group === mine) answers = undefined;
        return send(mine);
      });
    }
    const at = group.push(asked) - 1;
    return (await answers)[at] as Answer;
  };
}
