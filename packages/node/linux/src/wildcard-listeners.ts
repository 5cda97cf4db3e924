/**
 * Finds processes that listen on all addresses of the machine. Without a network namespace, such a process takes the
 * port from every other pod, and answers at their addresses. From /proc; elsewhere pods share one address anyway.
 */
import { readdirSync, readlinkSync } from 'node:fs';
import { errorCodeOf } from '@flotilla/base';
import { findMarked } from './process-table.ts';
import { tcpSockets, tcpStates } from './tcp-sockets.ts';

export interface WildcardListener {
  readonly marker: string;
  readonly port: number;
}

/** Wildcard TCP listeners of the processes whose marker starts with `prefix`. */
export function wildcardListeners(variable: string, prefix: string): readonly WildcardListener[] {
  if (process.platform !== 'linux') return [];
  const ports = new Map(
    (readOrNothing(tcpSockets) ?? [])
      .filter(({ state, local }) => state === tcpStates.listening && /^0+:/.test(local))
      .map(({ inode, local }) => [inode, parseInt(local.slice(-4), 16)]),
  );
  if (ports.size === 0) return [];
  const found = new Map<string, WildcardListener>();
  for (const { identity, marker } of findMarked(variable, prefix)) {
    for (const inode of socketInodes(identity.pid)) {
      const port = ports.get(inode);
      if (port !== undefined) found.set(`${marker} ${port}`, { marker, port });
    }
  }
  return [...found.values()];
}

function socketInodes(pid: number): string[] {
  const directory = `/proc/${pid}/fd`;
  const descriptors = readOrNothing(() => readdirSync(directory)) ?? [];
  return descriptors.flatMap((name) => {
    const target = readOrNothing(() => readlinkSync(`${directory}/${name}`));
    const [, inode] = /^socket:\[(\d+)\]$/.exec(target ?? '') ?? [];
    return inode === undefined ? [] : [inode];
  });
}

/** Processes and their descriptors come and go while we look, and some are not ours to see. */
function readOrNothing<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (errorCodeOf(error) === undefined) throw error;
    return undefined;
  }
}
