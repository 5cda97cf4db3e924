/**
 * A TCP proxy in front of a member's peer port, which can block or delay traffic separately for each calling member and
 * each direction. It identifies the caller by looking up in /proc which process owns the socket. It does not need root.
 */
import { once } from 'node:events';
import { readFileSync, readdirSync, readlinkSync } from 'node:fs';
import { type AddressInfo, type Server, type Socket, connect, createServer } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';
import type { Link } from './network.ts';

export interface PeerProxyOptions {
  readonly port: number;
  readonly targetPort: number;
  /**
   * Returns the name of the member whose process id satisfies the predicate, or undefined if that process has already
   * exited.
   */
  readonly callerOf: (pids: (pid: number) => boolean) => string | undefined;
  /**
   * Returns the link between a calling member and this member. `forth` is the direction from the caller to this member.
   */
  readonly linkOf: (caller: string, direction: 'forth' | 'back') => Link;
}

interface Pipe {
  readonly caller: string;
  readonly client: Socket;
  readonly upstream: Socket;
}

export class PeerProxy {
  readonly #options: PeerProxyOptions;
  readonly #pipes = new Set<Pipe>();
  #server: Server | undefined;

  constructor(options: PeerProxyOptions) {
    this.#options = options;
  }

  async listen(): Promise<void> {
    if (this.#server) return;
    // Like the members, the proxy turns off Nagle's algorithm, which would delay their small messages.
    this.#server = createServer({ noDelay: true }, (client) => this.#accept(client));
    this.#server.listen(this.#options.port, '127.0.0.1');
    await once(this.#server, 'listening');
  }

  /** Behaves like the port of a dead process: breaks all connections, and refuses new ones. */
  async refuse(): Promise<void> {
    const server = this.#server;
    if (!server) return;
    this.#server = undefined;
    this.breakAll();
    server.close();
    await once(server, 'close');
  }

  /** Breaks the connections of one caller, or of all callers. Data that was held back is lost. */
  breakAll(caller?: string): void {
    for (const pipe of this.#pipes) {
      if (caller !== undefined && pipe.caller !== caller) continue;
      pipe.client.destroy();
      pipe.upstream.destroy();
    }
  }

  /** Pauses or resumes each connection to match the state of its link. Call it after changing a link. */
  update(): void {
    for (const { caller, client, upstream } of this.#pipes) {
      flow(client, this.#options.linkOf(caller, 'forth'));
      flow(upstream, this.#options.linkOf(caller, 'back'));
    }
  }

  #accept(client: Socket): void {
    const { targetPort, callerOf, linkOf } = this.#options;
    client.on('error', () => client.destroy());
    const inode = inodeOf(client.remotePort ?? 0, (client.address() as AddressInfo).port);
    const caller = inode === undefined ? undefined : callerOf((pid) => holdsSocket(pid, inode));
    // The caller closed its socket or exited before it could be identified.
    if (caller === undefined) return void client.destroy();
    const upstream = connect({ host: '127.0.0.1', port: targetPort, noDelay: true });
    const pipe: Pipe = { caller, client, upstream };
    this.#pipes.add(pipe);
    upstream.on('error', () => upstream.destroy());
    pass(client, upstream, () => linkOf(caller, 'forth'));
    pass(upstream, client, () => linkOf(caller, 'back'));
    for (const [one, other] of [
      [client, upstream],
      [upstream, client],
    ] as const) {
      one.on('close', () => {
        this.#pipes.delete(pipe);
        other.destroy();
      });
    }
    this.update();
  }
}

function flow(socket: Socket, { held }: Link): void {
  if (held) socket.pause();
  else socket.resume();
}

/**
 * Forwards data from one socket to another. On a slow link, the chunks are delayed one after another, which preserves
 * their order.
 */
function pass(from: Socket, to: Socket, link: () => Link): void {
  let last: Promise<void> | undefined;
  from.on('data', (bytes) => {
    if (link().delayMs === 0 && !last) return void to.write(bytes);
    const next: Promise<void> = (last ?? Promise.resolve())
      .then(() => pause(link().delayMs))
      .then(() => {
        if (!to.destroyed) to.write(bytes);
        if (last === next) last = undefined;
      });
    last = next;
  });
}

/** Returns the inode of the caller's socket of a loopback connection, from /proc/net/tcp. */
function inodeOf(callerPort: number, ownPort: number): string | undefined {
  const hex = (port: number): string => port.toString(16).toUpperCase().padStart(4, '0');
  const wanted = `0100007F:${hex(callerPort)} 0100007F:${hex(ownPort)} `;
  const line = readFileSync('/proc/net/tcp', 'utf8')
    .split('\n')
    .find((text) => text.includes(wanted));
  return line?.trim().split(/\s+/)[9];
}

function holdsSocket(pid: number, inode: string): boolean {
  const directory = `/proc/${pid}/fd`;
  try {
    return readdirSync(directory).some((fd) => linkOrNothing(`${directory}/${fd}`) === `socket:[${inode}]`);
  } catch (error) {
    if (isGone(error)) return false;
    throw error;
  }
}

function linkOrNothing(path: string): string | undefined {
  try {
    return readlinkSync(path);
  } catch (error) {
    if (isGone(error)) return undefined;
    throw error;
  }
}

function isGone(error: unknown): boolean {
  return ['ENOENT', 'ESRCH'].includes((error as NodeJS.ErrnoException).code ?? '');
}
