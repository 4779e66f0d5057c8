// Plans the steps in which growth is measured. Keys, nodes and value size grow one at a time, so
// that each step shows the cost of one of them.
import { KEYS, VALUE_BYTES } from "./load/workload.ts";

export interface GrowthAxes {
  readonly keys: readonly number[];
  readonly nodes: readonly number[];
  /** Bytes of a value. */
  readonly values: readonly number[];
}

/** The size of one cluster. */
export interface GrowthStep {
  readonly keys: number;
  readonly nodes: number;
  readonly valueBytes: number;
}

const NODES = 3;
/** Limits the number of keys when values are large, so that a step does not just fill the disk. */
const FILLED_BYTES_MAX = 128 * 1024 * 1024;

/**
 * @param axes At least one number each. The first step uses the default size, or the first number
 *   if the default is not listed.
 */
export function stepsOf(axes: GrowthAxes): GrowthStep[] {
  const base = {
    keys: usual(axes.keys, KEYS),
    nodes: usual(axes.nodes, NODES),
    valueBytes: usual(axes.values, VALUE_BYTES),
  };
  const others = (numbers: readonly number[], but: number): number[] => numbers.filter((number) => number !== but);
  const fitting = (valueBytes: number): number => Math.min(base.keys, Math.floor(FILLED_BYTES_MAX / valueBytes));
  return [
    base,
    ...others(axes.keys, base.keys).map((keys) => ({ ...base, keys })),
    ...others(axes.nodes, base.nodes).map((nodes) => ({ ...base, nodes })),
    ...others(axes.values, base.valueBytes).map((valueBytes) => ({ ...base, keys: fitting(valueBytes), valueBytes })),
  ];
}

export function usual(numbers: readonly number[], number: number): number {
  return numbers.includes(number) ? number : (numbers[0] ?? number);
}
