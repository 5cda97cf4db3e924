/**
 * Sends one unary request again and again, faster than a store can serve it. Three times a store's rate through
 * `lean-client.ts` would take most of a core from the store. So this client copies prepared frames, and takes any response
 * message for a success.
 */
import { once } from 'node:events';
import net from 'node:net';
import { RequestHeaders } from './hpack.ts';

const frame = { data: 0, headers: 1, reset: 3, settings: 4, windowUpdate: 8 } as const;
const flag = { endStream: 1, ack: 1, endHeaders: 4 } as const;
const headBytes = 9;
const defaultWindow = 65_535;
const ownWindow = 2 ** 31 - 1;
const maxCallsPerWrite = 2000;

export interface Flood {
  readonly counts: { readonly offered: number; readonly ended: number; readonly succeeded: number };
  /** The longest time from an `offer` until one of its calls was refused. */
  readonly longestRefusalMs: number;
  /** Makes that many more calls. Those that flow control holds back are sent later. */
  offer(count: number): void;
  close(): void;
}

export async function openFlood(endpoint: string, path: string, request: Buffer): Promise<Flood> {
  const [host = '', port = ''] = endpoint.split(':');
  const socket = net.connect({ host, port: Number(port), noDelay: true });
  await once(socket, 'connect');
  return new FloodConnection(socket, new RequestHeaders(endpoint), { path, request });
}

function encodeFrame(type: number, flags: number, payload: Buffer): Buffer {
  const head = Buffer.from([0, 0, 0, type, flags, 0, 0, 0, 0]);
  head.writeUIntBE(payload.length, 0, 3);
  return Buffer.concat([head, payload]);
}

class FloodConnection implements Flood {
  readonly counts = { offered: 0, ended: 0, succeeded: 0 };
  longestRefusalMs = 0;
  readonly #socket: net.Socket;
  readonly #requestBytes: number;
  /** The frames of the first call, which fills the HPACK table, and of each later one. */
  readonly #calls: readonly [Buffer, Buffer];
  /** The times of the offers whose calls may still be refused. A server refuses calls in the order of their arrival. */
  readonly #offers: { readonly atMs: number; readonly offered: number }[] = [];
  #sent = 0;
  #window = defaultWindow;
  #rest: Buffer = Buffer.alloc(0);
  /** The stream of the latest response message. A server sends its trailers next. */
  #answered = 0;

  constructor(socket: net.Socket, headers: RequestHeaders, { path, request }: { path: string; request: Buffer }) {
    this.#socket = socket;
    this.#requestBytes = request.length;
    const body = encodeFrame(frame.data, flag.endStream, request);
    const call = (): Buffer =>
      Buffer.concat([encodeFrame(frame.headers, flag.endHeaders, headers.blockOf(path)), body]);
    this.#calls = [call(), call()];
    const increment = Buffer.alloc(4);
    increment.writeUInt32BE(ownWindow - defaultWindow);
    socket.write('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
    socket.write(encodeFrame(frame.settings, 0, Buffer.alloc(0)));
    socket.write(encodeFrame(frame.windowUpdate, 0, increment));
    socket.on('data', (chunk: Buffer) => this.#read(chunk));
    socket.on('drain', () => this.#send());
    socket.on('error', () => socket.destroy());
  }

  offer(count: number): void {
    if (count < 1) return;
    this.counts.offered += Math.floor(count);
    this.#offers.push({ atMs: performance.now(), offered: this.counts.offered });
    this.#send();
  }

  close(): void {
    this.#socket.destroy();
  }

  #send(): void {
    while (!this.#socket.writableNeedDrain && !this.#socket.destroyed) {
      const isFirst = this.#sent === 0;
      const allowed = Math.min(Math.floor(this.#window / this.#requestBytes), isFirst ? 1 : maxCallsPerWrite);
      const count = Math.min(this.counts.offered - this.#sent, allowed);
      if (count === 0) return;
      const call = this.#calls[isFirst ? 0 : 1];
      const bytes = Buffer.allocUnsafe(count * call.length).fill(call);
      const bodyAt = call.length - headBytes - this.#requestBytes;
      for (let at = 0; at < bytes.length; at += call.length) {
        const stream = 2 * this.#sent++ + 1;
        bytes.writeUInt32BE(stream, at + 5);
        bytes.writeUInt32BE(stream, at + bodyAt + 5);
      }
      this.#window -= count * this.#requestBytes;
      this.#socket.write(bytes);
    }
  }

  #read(chunk: Buffer): void {
    const bytes = this.#rest.length === 0 ? chunk : Buffer.concat([this.#rest, chunk]);
    const nowMs = performance.now();
    let at = 0;
    while (bytes.length - at >= headBytes) {
      const end = at + headBytes + bytes.readUIntBE(at, 3);
      if (end > bytes.length) break;
      this.#take(bytes, at, nowMs);
      at = end;
    }
    this.#rest = bytes.subarray(at);
    this.#send();
  }

  #take(bytes: Buffer, at: number, nowMs: number): void {
    const [type, flags = 0, stream] = [bytes[at + 3], bytes[at + 4], bytes.readUInt32BE(at + 5)];
    if (type === frame.data) this.#answered = stream;
    else if (type === frame.reset || (type === frame.headers && flags & flag.endStream)) this.#end(stream, nowMs);
    else if (type === frame.windowUpdate && stream === 0) this.#window += bytes.readUInt32BE(at + headBytes);
    else if (type === frame.settings && !(flags & flag.ack))
      this.#socket.write(encodeFrame(frame.settings, flag.ack, Buffer.alloc(0)));
  }

  #end(stream: number, nowMs: number): void {
    this.counts.ended++;
    if (stream === this.#answered) return void this.counts.succeeded++;
    while ((this.#offers[0]?.offered ?? Infinity) < (stream + 1) / 2) this.#offers.shift();
    this.longestRefusalMs = Math.max(this.longestRefusalMs, nowMs - (this.#offers[0]?.atMs ?? nowMs));
  }
}
