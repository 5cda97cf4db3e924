/** Reads the block I/O counters of a cgroup, from the `io` controller of cgroup v2 or the `blkio` controller of v1. */
import { type Cgroup, readCgroupFile, readIfThere } from './cgroup.ts';

export interface BlockIo {
  /** The device's path, such as `/dev/sda`, or `MAJOR:MINOR` if sysfs does not list the device. */
  readonly device: string;
  readonly reads: number;
  readonly writes: number;
  readonly readBytes: number;
  readonly writtenBytes: number;
}

/** Returns the cgroup's I/O counters, with one entry for each block device that the kernel reports. */
export function readBlockIo(cgroup: Cgroup): readonly BlockIo[] {
  // cgroup v2 has lines such as `8:0 rbytes=512 wbytes=0 rios=1 wios=0`, and v1 has lines such as `8:0 Read 512`.
  const v2 = readCgroupFile(cgroup, 'io.stat');
  const operations = v2 || readCgroupFile(cgroup, 'blkio.throttle.io_serviced_recursive');
  const bytes = v2 || readCgroupFile(cgroup, 'blkio.throttle.io_service_bytes_recursive');
  return [...new Set(operations.match(/\d+:\d+(?= rbytes| Read)/g))].map((number) => {
    const count = (text: string, keys: string): number =>
      Number(new RegExp(`\\b${number} .*?\\b(?:${keys})[ =](\\d+)`).exec(text)?.[1] ?? 0);
    const [, name] = /^DEVNAME=(.+)/m.exec(readIfThere(`/sys/dev/block/${number}/uevent`)) ?? [];
    return {
      device: name === undefined ? number : `/dev/${name}`,
      reads: count(operations, 'rios|Read'),
      writes: count(operations, 'wios|Write'),
      readBytes: count(bytes, 'rbytes|Read'),
      writtenBytes: count(bytes, 'wbytes|Write'),
    };
  });
}
