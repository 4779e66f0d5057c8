// Reads the resource limits of this process (`ulimit`). Linux only: elsewhere they are Infinity.
// The soft limit of open files needs no care, because Node.js raises it to the hard one.

import { readdirSync } from "node:fs";
import { systemText } from "./machine.ts";

/** The most files and sockets that this process may have open. */
export function openFilesMax(): number {
  return limitIn(systemText("/proc/self/limits"), "Max open files");
}

/** How many more it may open. */
export function openFilesLeft(): number {
  const max = openFilesMax();
  return max === Infinity ? max : max - readdirSync("/proc/self/fd").length;
}

/** One line for each memory map of this process. That of a file ends with its path. */
export function memoryMaps(): string[] {
  return systemText("/proc/self/maps").split("\n").slice(0, -1);
}

/** How many more memory maps the kernel allows this process. */
export function memoryMapsLeft(): number {
  return Number(systemText("/proc/sys/vm/max_map_count") || Infinity) - memoryMaps().length;
}

/** The stack's end never moves, and reading thousands of maps takes milliseconds. */
let stackMap: string | undefined;

/** The virtual address space that is left for memory-mapped files. */
export function addressBytesLeft(): number {
  stackMap ??= memoryMaps().find((map) => map.endsWith("[stack]"));
  return addressBytesIn({
    limits: systemText("/proc/self/limits"),
    maps: stackMap ?? "",
    status: systemText("/proc/self/status"),
  });
}

/** @param files The texts of the files in `/proc/self`. Empty if there are none. */
export function addressBytesIn(files: Readonly<Record<"limits" | "maps" | "status", string>>): number {
  const used = 1024 * Number(/^VmSize:\s+(\d+) kB/m.exec(files.status)?.[1] ?? 0);
  return Math.min(limitIn(files.limits, "Max address space"), processorLimit(files.maps)) - used;
}

/**
 * The size of the address space depends on processor and kernel: 47 bits on a PC, only 38 or 39 on
 * some small machines. The stack is always near its end.
 */
function processorLimit(maps: string): number {
  const end = /^[\da-f]+-([\da-f]+) .*\[stack\]$/m.exec(maps)?.[1];
  return end === undefined ? Infinity : 2 ** Math.ceil(Math.log2(Number.parseInt(end, 16)));
}

/** The soft limit. */
function limitIn(limits: string, name: string): number {
  const line = limits.split("\n").find((one) => one.startsWith(name)) ?? "";
  return Number(/^\d+/.exec(line.slice(name.length).trim())?.[0] ?? Infinity);
}
