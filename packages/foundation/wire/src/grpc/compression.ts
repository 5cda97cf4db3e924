/** Decompresses received messages, within limits. Flotilla itself sends no compressed messages. */
import type { Duplex } from 'node:stream';
import { gunzipSync, inflateSync } from 'node:zlib';
import { errorCodeOf } from '@flotilla/base';
import { RpcError, StatusCode } from '../rpc/status.ts';
import { RateLimit } from '../http2/limits.ts';
import { largestMessageBytes } from '../rpc/message-size.ts';

export type Encoding = 'identity' | 'gzip' | 'deflate';

export function isEncoding(name: string): name is Encoding {
  return name === 'identity' || name === 'gzip' || name === 'deflate';
}

/**
 * The compression ratio that ordinary data stays below. Output up to this ratio is not charged to the connection's
 * decompression budget.
 */
const freeRatio = 20;
/** The highest compression ratio that deflate can achieve. */
const highestRatio = 1032;

/**
 * Each connection's decompression budget. It limits the total number of bytes by which messages may expand beyond the
 * ordinary compression ratio (`freeRatio`). A per-message limit is not enough, because one socket read can contain
 * dozens of small messages that each expand to that limit.
 */
const budgets = new WeakMap<Duplex, RateLimit>();

export interface DecompressOptions {
  readonly encoding: Encoding;
  readonly maxBytes: number;
  /** The connection on which the message was received, whose decompression budget is charged. */
  readonly socket: Duplex;
}

/**
 * Decompresses a received message.
 * @throws RpcError if the message is malformed or too large, or if the connection has used up its decompression budget
 */
export function decompress(bytes: Buffer, { encoding, maxBytes, socket }: DecompressOptions): Buffer {
  if (encoding === 'identity') {
    throw new RpcError(StatusCode.INTERNAL, 'grpc: compressed flag set with identity or empty encoding');
  }
  const budget = budgets.get(socket) ?? new RateLimit({ burst: 48 << 20, perSecond: 8 << 20 });
  budgets.set(socket, budget);
  if (!budget.take(0)) {
    const text = 'grpc: too many highly compressed messages on this connection; send them more slowly or uncompressed';
    throw new RpcError(StatusCode.UNAVAILABLE, text);
  }
  try {
    const maxOutputLength = Math.min(maxBytes, largestMessageBytes);
    const message =
      encoding === 'gzip' ? gunzipSync(bytes, { maxOutputLength }) : inflateSync(bytes, { maxOutputLength });
    budget.take(Math.max(0, message.length - freeRatio * bytes.length));
    return message;
  } catch (error) {
    // Charge the worst case to the budget, because decompression may have failed at the very end, after doing all the
    // work.
    budget.take(Math.min(maxBytes, highestRatio * bytes.length));
    if (errorCodeOf(error) === 'ERR_BUFFER_TOO_LARGE') {
      const text = `grpc: received message after decompression larger than max ${maxBytes}`;
      throw new RpcError(StatusCode.RESOURCE_EXHAUSTED, text, { cause: error });
    }
    throw new RpcError(StatusCode.INTERNAL, 'grpc: failed to decompress the received message', { cause: error });
  }
}
