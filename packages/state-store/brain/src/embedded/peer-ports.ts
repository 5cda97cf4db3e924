/**
 * Opens the peer ports for the members of an embedded store. Each member must know all peer ports before it starts, so
 * the ports are bound first, with numbers chosen by the operating system. The members then take over the listening
 * sockets, so no other process can grab a port in between.
 *
 * Member ids are derived from the peer ports. The data directory records the ports, so that a later start with that
 * directory is the same cluster.
 */
import { readFile, writeFile } from 'node:fs/promises';
import { type AddressInfo, type Server, createServer } from 'node:net';
import { join } from 'node:path';
import { OperatingError, errorCodeOf } from '@flotilla/base';
import { listen } from '../http/listening.ts';

export interface PeerPort {
  readonly port: number;
  readonly listener: Server;
}

const fileName = 'peer-ports.json';

/**
 * Opens one listening peer port per member, reusing the ports recorded in the data directory if there are any.
 * @param directory the data directory, or undefined for an in-memory store
 * @throws OperatingError `DATA_DIRECTORY` if the directory was created for a different number of members, or
 *   `LISTEN_FAILED` if a recorded port is in use.
 */
export async function openPeerPorts(count: number, directory: string | undefined): Promise<readonly PeerPort[]> {
  const remembered = directory === undefined ? undefined : await readPorts(directory);
  if (remembered && remembered.length !== count) {
    const text = `${directory} holds a brain of ${remembered.length} members, not of ${count}: use another directory`;
    throw new OperatingError('DATA_DIRECTORY', text);
  }
  const opened: PeerPort[] = [];
  try {
    for (let i = 0; i < count; i++) opened.push(await openPort(remembered?.[i] ?? 0));
  } catch (error) {
    closePeerPorts(opened);
    throw error;
  }
  if (directory !== undefined && !remembered) {
    await writeFile(join(directory, fileName), `${JSON.stringify(opened.map(({ port }) => port))}\n`);
  }
  return opened;
}

/** Closes the listeners that no member took over. A member closes its own. */
export function closePeerPorts(ports: readonly PeerPort[]): void {
  for (const { listener } of ports) listener.close();
}

async function openPort(port: number): Promise<PeerPort> {
  const listener = createServer();
  await listen(listener, { place: { host: '127.0.0.1', port }, flag: 'dataDir' });
  return { port: (listener.address() as AddressInfo).port, listener };
}

async function readPorts(directory: string): Promise<readonly number[] | undefined> {
  let text: string;
  try {
    text = await readFile(join(directory, fileName), 'utf8');
  } catch (error) {
    if (errorCodeOf(error) === 'ENOENT') return undefined;
    throw error;
  }
  const ports: unknown = JSON.parse(text);
  if (Array.isArray(ports) && ports.every((port) => Number.isSafeInteger(port))) return ports as readonly number[];
  throw new OperatingError(
    'DATA_DIRECTORY',
    `${join(directory, fileName)} is not a list of ports: use another directory`,
  );
}
