/**
 * Opens the peer ports for the members of an embedded store. Each member must know all peer ports before it starts, so
 * the ports are bound first, with numbers chosen by the operating system. The members then take over the listening
 * sockets, so no other process can grab a port in between.
 *
 * Every start has new ports, so a port that another program has taken since the last start is no obstacle.
 */
import { type AddressInfo, type Server, createServer } from 'node:net';
import { listen } from '../http/listening.ts';

export interface PeerPort {
  readonly port: number;
  readonly listener: Server;
}

export async function openPeerPorts(count: number): Promise<readonly PeerPort[]> {
  const opened: PeerPort[] = [];
  try {
    for (let i = 0; i < count; i++) opened.push(await openPort());
  } catch (error) {
    closePeerPorts(opened);
    throw error;
  }
  return opened;
}

/** Closes the listeners that no member took over. A member closes its own. */
export function closePeerPorts(ports: readonly PeerPort[]): void {
  for (const { listener } of ports) listener.close();
}

async function openPort(): Promise<PeerPort> {
  const listener = createServer();
  await listen(listener, { place: { host: '127.0.0.1', port: 0 }, flag: 'listen-peer-urls' });
  return { port: (listener.address() as AddressInfo).port, listener };
}
