/**
 * A TCP proxy whose connections a test can break and restore, to simulate an API server that cannot reach its store.
 */
import { once } from 'node:events';
import { type AddressInfo, type Socket, connect, createServer } from 'node:net';

export interface Cuttable {
  /** The address on which the proxy listens, as `http://host:port`. */
  readonly endpoint: string;
  cut(): void;
  /** Discards all data from the target. Data sent to the target is still delivered. */
  mute(): void;
  /** Buffers all data from the target until `mend` is called. */
  hold(): void;
  mend(): void;
  close(): Promise<void>;
}

/**
 * Starts a TCP proxy whose connections a test can break.
 * @param target the address to forward to, as `http://host:port`
 */
export async function cuttable(target: string): Promise<Cuttable> {
  const { hostname, port } = new URL(target);
  const sockets = new Set<Socket>();
  let isCut = false;
  let isMute = false;
  let held: (readonly [Socket, Buffer])[] | undefined;
  const server = createServer((near) => {
    if (isCut) return void near.destroy();
    const far = connect({ host: hostname, port: Number(port) });
    for (const [one, other] of [
      [near, far],
      [far, near],
    ] as const) {
      sockets.add(one);
      one.on('data', (chunk) => {
        if (one === far && held) held.push([other, chunk]);
        else if (one === near || !isMute) other.write(chunk);
      });
      one.on('error', () => other.destroy());
      one.on('close', () => {
        sockets.delete(one);
        other.destroy();
      });
    }
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const drop = (): void => {
    for (const socket of sockets) socket.destroy();
  };
  return {
    endpoint: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    cut() {
      isCut = true;
      drop();
    },
    mute() {
      isMute = true;
    },
    hold() {
      held ??= [];
    },
    mend() {
      for (const [socket, chunk] of held ?? []) socket.write(chunk);
      held = undefined;
      isCut = false;
      isMute = false;
    },
    async close() {
      server.close();
      drop();
      await once(server, 'close');
    },
  };
}
