// Identifies this machine, its boot and its mounts, for the records of a lock (data-lock.ts).

import { createHash } from "node:crypto";
import { closeSync, openSync, statfsSync } from "node:fs";
import { hostname } from "node:os";
import { readFileSync } from "./stat-calls.ts";

/** File systems that only one kernel mounts at a time, by their type in statfs(2). */
const LOCAL_TYPES = {
  bcachefs: 0xca_45_1a_4e,
  btrfs: 0x91_23_68_3e,
  ecryptfs: 0xf1_5f,
  ext4: 0xef_53,
  f2fs: 0xf2_f5_20_10,
  jfs: 0x31_53_46_4a,
  nilfs: 0x34_34,
  overlayfs: 0x79_4c_76_30,
  ramfs: 0x85_84_58_f6,
  reiserfs: 0x52_65_49_73,
  tmpfs: 0x01_02_19_94,
  ubifs: 0x24_05_19_05,
  wslfs: 0x53_46_48_46,
  xfs: 0x58_46_53_42,
  zfs: 0x2f_c1_2f_c1,
};

/** File systems that are made for several machines. */
const NETWORK_TYPES = {
  afs: 0x6b_41_46_53,
  beegfs: 0x19_83_03_26,
  ceph: 0xc3_64_00,
  cifs: 0xff_53_4d_42,
  coda: 0x73_75_72_45,
  gfs2: 0x01_16_19_70,
  gpfs: 0x47_50_46_53,
  lustre: 0x0b_d0_0b_d0,
  nfs: 0x69_69,
  ocfs2: 0x74_61_63_6f,
  openafs: 0x53_46_41_4f,
  orangefs: 0x20_03_05_28,
  smb: 0x51_7b,
  smb2: 0xfe_53_4d_42,
};
/** All of FUSE has one type, so these are known by their subtype, or else by their source. */
const NETWORK_FUSE =
  /^fuse[. ](?:blobfuse|ceph|curlftpfs|gcsfuse|glusterfs|goofys|gvfs|http|juicefs|mfs|mountpoint-s3|rclone|s3fs|seaweedfs|sshfs)/i;

/** Other systems name no types. A container on them sees a shared one, which is enough. */
export function isOnLocalDisk(directory: string): boolean {
  return process.platform !== "linux" || hasType(directory, LOCAL_TYPES);
}

function hasType(directory: string, types: Readonly<Record<string, number>>): boolean {
  return Object.values(types).includes(statfsSync(directory).type >>> 0);
}

/**
 * What a reboot leaves as it is: host name, machine id, mount point and device. The id alone is not
 * enough, because containers from one image can share it. The device is the mount's source, because
 * the device numbers of FUSE depend on the order of mounting.
 * @returns undefined if one of them is unknown, and on a network file system
 */
export function placeOf(directory: string): string | undefined {
  const machineId = systemText("/etc/machine-id").trim();
  if (["", "uninitialized"].includes(machineId) || hasType(directory, NETWORK_TYPES)) return undefined;
  // See proc_pid_mountinfo(5).
  const line = new RegExp(String.raw`^${mountIdOf(directory)} \S+ \S+ (\S+ \S+) .* - (\S+ \S*)`, "m");
  const [, rootAndPoint, typeAndSource] = line.exec(systemText("/proc/self/mountinfo")) ?? [];
  if (typeAndSource === undefined || NETWORK_FUSE.test(typeAndSource)) return undefined;
  return `${hostname()} ${machineId} ${rootAndPoint} ${typeAndSource}`;
}

/** Empty if it is unknown. */
function mountIdOf(directory: string): string {
  const descriptor = openSync(directory, "r");
  const info = systemText(`/proc/self/fdinfo/${descriptor}`);
  closeSync(descriptor);
  return /^mnt_id:\s*(\d+)/m.exec(info)?.[1] ?? "";
}

/** Containers on one machine share it. */
export function bootId(): string {
  return systemText("/proc/sys/kernel/random/boot_id") || hostname();
}

/** Empty if this system lacks the file, or hides it. */
export function systemText(file: string): string {
  try {
    return readFileSync(file, "utf8");
  } catch {
    return "";
  }
}

/** Twelve hexadecimal digits, for the name of a file. */
export function shortHash(text: string): string {
  return createHash("sha256").update(text).digest("hex").slice(0, 12);
}
