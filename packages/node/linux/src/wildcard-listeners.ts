/**
 * Finds pod processes that listen on all addresses of the machine. If pods have no network namespaces, such a process
 * blocks the port for every other pod and receives the connections to their IPs. This needs /proc; on other systems,
 * pods share one address anyway.
 */
import { readdirSync, readlinkSync } from 'node:fs';
import { errorCodeOf } from '@flotilla/base';
import { findMarked } from './process-table.ts';
import { tcpSockets, tcpStates } from './tcp-sockets.ts';

export interface WildcardListener {
  readonly marker: string;
  readonly port: number;
}

/**
 * Returns the TCP ports on which processes listen on all addresses. Only processes whose environment has `variable`
 * with a value that starts with `prefix` are considered.
 */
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

/**
 * Returns the result of a read from /proc, or undefined on a system error. Processes and their descriptors can
 * disappear at any time, and some belong to other users.
 */
function readOrNothing<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (errorCodeOf(error) === undefined) throw error;
    return undefined;
  }
}
