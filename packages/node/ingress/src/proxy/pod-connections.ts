/** Opens the ingress controller's connections to pods, and keeps them for further requests. */
import { Agent, type ClientRequest } from 'node:http';
import { type OnReadOpts, Socket, type SocketConstructorOpts } from 'node:net';
import type { Clock, Dial, DialTarget } from '@flotilla/base';

/** A backend endpoint, together with the function that connects to it on behalf of its Ingress. */
export interface ProxyTarget extends DialTarget {
  readonly dial: Dial;
  /**
   * The name of the connection pool. Only targets in the same pool share connections, because `dial` may allow an
   * address for one target and forbid it for another.
   */
  readonly pool: string;
}

/** Each agent needs the fields of a `ProxyTarget` among the options of a request. */
export interface PodAgents {
  /** Keeps connections alive, and reuses a connection only within its target's `pool`. */
  readonly requests: Agent;
  /** Opens a new connection for each request that may change the protocol, such as to a WebSocket. */
  readonly upgrades: Agent;
}

/**
 * The timeout for connecting to a pod. A pod on a dead node does not refuse connections, and the kernel's own timeout
 * is two minutes.
 */
const connectTimeoutMs = 5_000;
/** The most that one read takes from a pod. A client that has stopped reading holds about that much memory. */
const readBufferBytes = 512 * 1024;
/** For each endpoint and pool, as in Node's own agent. */
const maxIdleConnections = 256;
/** TCP probes close the idle connections to a pod that has vanished. */
const probeAfterMs = 1_000;

export function createPodAgents(clock: Clock): PodAgents {
  const readBuffer = Buffer.allocUnsafeSlow(readBufferBytes);
  const dial = ({ dial, host, port }: ProxyTarget): Promise<Socket> => {
    const over = new AbortController();
    const timer = clock.after(connectTimeoutMs, () => over.abort(), { unref: true });
    return dial({ host, port: Number(port) }, { signal: over.signal }).finally(() => timer.cancel());
  };
  return {
    requests: createAgent(async (target) => readInto(readBuffer, await dial(target)), maxIdleConnections),
    upgrades: createAgent(dial, 0),
  };
}

/** The method through which an agent gives a request its connection. Node's types leave out the error. */
type WaitingRequest = ClientRequest & { onSocket(socket: Socket | undefined, error: unknown): void };

/** Returns an agent that keeps up to `maxIdle` connections for each target. The bookkeeping of Node's own costs a sixth of a request's time. */
function createAgent(connect: (target: ProxyTarget) => Promise<Socket>, maxIdle: number): Agent {
  /** Pool and endpoint → its idle connections, the most recently used one last. */
  const idle = new Map<string, Socket[]>();
  let isDestroyed = false;

  const adopt = (socket: Socket, key: string): Socket => {
    // Node emits `free` when a request has ended and its connection may be used again.
    socket.on('free', () => {
      const kept = idle.get(key) ?? [];
      if (isDestroyed || !socket.writable || kept.length >= maxIdle) return void socket.destroy();
      kept.push(socket);
      idle.set(key, kept);
    });
    socket.on('close', () => {
      const others = idle.get(key)?.filter((one) => one !== socket) ?? [];
      if (others.length > 0) idle.set(key, others);
      else idle.delete(key);
    });
    // A request has its own listener. An idle connection that fails is just closed.
    return socket.on('error', () => socket.destroy()).setKeepAlive(true, probeAfterMs);
  };

  return Object.assign(new Agent({ keepAlive: true }), {
    addRequest(request: WaitingRequest, target: ProxyTarget): void {
      const key = `${target.pool} ${target.host}:${target.port}`;
      const kept = idle.get(key) ?? [];
      for (let socket = kept.pop(); socket; socket = kept.pop()) {
        if (!socket.writable) continue;
        request.reusedSocket = true;
        return request.onSocket(socket);
      }
      connect(target).then(
        (socket) => request.onSocket(adopt(socket, key)),
        (error: unknown) => request.onSocket(undefined, error),
      );
    },
    destroy(): void {
      isDestroyed = true;
      for (const socket of [...idle.values()].flat()) socket.destroy();
    },
  });
}

/**
 * Moves a connection to a new socket that reads into `buffer`. A plain socket allocates 64 KiB for each read, which halves the speed of a
 * download. All connections can share one buffer, because Node's HTTP parser copies what it keeps before its `data` listener returns.
 *
 * Only a new socket takes the option `onread`, and a dial may return a socket that another process has opened. So the handle is moved.
 */
function readInto(buffer: Buffer, dialed: Socket): Socket {
  const { _handle: handle } = dialed as Socket & { readonly _handle: object | null };
  if (!handle) throw new Error('the connection was closed');
  Object.assign(dialed, { _handle: null }).destroy();
  const onread: OnReadOpts = {
    buffer,
    callback(length) {
      // Without a listener there is no request, and the bytes must not pass for the next client's response.
      if (!socket.emit('data', buffer.subarray(0, length))) socket.destroy();
      return true;
    },
  };
  const socket = new Socket({ handle, onread } as SocketConstructorOpts);
  return socket;
}
