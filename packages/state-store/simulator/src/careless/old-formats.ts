/** Turns a stopped member's directory back into an earlier format, or loses its identity files. */
import { crc32 } from '@flotilla/base';
import type { Host } from './host.ts';

const witnessSlots = [0, 4096];
const slotBytes = 96;

export function loseIdentity(host: Host): void {
  host.directory.hasLostIdentity = true;
  editFiles(host, (files) => {
    for (const path of files.keys()) if (/\/identity(\.copy)?$/.test(path)) files.delete(path);
  });
}

/** Format 0 has no identity files, so it is also what becomes of a directory of format 1 that loses them. */
export function turnBack(host: Host, format: 0 | 1): void {
  if (format === 0) loseIdentity(host);
  editFiles(host, (files) => {
    const stored = files.get('/data/witness') ?? new Uint8Array(0);
    const witness = Buffer.from(stored.buffer, stored.byteOffset, stored.length);
    for (const slot of witnessSlots.map((at) => witness.subarray(at, at + slotBytes))) {
      const checked = slot.subarray(0, slotBytes - 4);
      if (slot.length < slotBytes || slot.readUInt32LE(checked.length) !== crc32(checked)) continue;
      slot.writeUInt32LE(1, 8);
      slot.writeUInt32LE(crc32(checked), checked.length);
    }
  });
}

function editFiles(host: Host, edit: (files: Map<string, Uint8Array>) => void): void {
  host.kill();
  const { volume } = host.directory;
  const copy = volume.copy();
  const files = new Map(copy.files);
  edit(files);
  volume.rollBack({ ...copy, files });
}
