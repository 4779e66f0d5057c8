// The state machine of a node that cannot open its directory because of damage (N13). It may have
// lost confirmed writes, a promise or its fence, so it neither serves nor votes. To all others it is
// down. Its refusals tell the leader why, and it takes one request: the order to heal.
//
// Even its id may be lost, so only its incarnation identifies it. It takes no slots, so unlike for
// a running node, an order that arrives late is still right.

import { errorAnswer, KvError, parserRefusal } from "../../shared/errors.ts";
import type { Fields } from "../../shared/json.ts";
import type { NodeId } from "../../shared/model/record.ts";
import type { DataOpOf, Unopened } from "../../shared/protocol/node-messages.ts";
import { parseNodeRequest } from "../../shared/protocol/parse-node-request.ts";

const REFUSAL = "this storage node is damaged, and waits until it can heal from the other replicas";

interface Reaction {
  readonly answer: object;
  /** Move the files aside, start empty, and join again. */
  readonly heal?: DataOpOf<"heal"> & { readonly id: NodeId };
}

/** @param isApplication Its token cannot be checked, so it learns nothing, and orders nothing. */
export function reactWhileDamaged(unopened: Unopened, line: Fields, isApplication: boolean): Reaction {
  const id = typeof line["id"] === "number" ? line["id"] : null;
  const refusing = (error: KvError): Reaction => ({ answer: { id, ...errorAnswer(error) } });
  const refusal = refusing(new KvError("NODE_UNREACHABLE", REFUSAL, isApplication ? {} : { unopened }));
  if (isApplication || line["incarnation"] !== unopened.incarnation) return refusal; // N1
  try {
    const request = parseNodeRequest(line);
    if (request.op !== "batch" || request.ops[0]?.op !== "heal") return refusal;
    return { answer: { id, status: "ok", results: [{ status: "ok" }] }, heal: { ...request.ops[0], id: request.node } };
  } catch (error) {
    return refusing(parserRefusal(error));
  }
}
