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

/** Ordinary data shrinks by less than this factor. */
const freeRatio = 20;
/** Deflate can't shrink anything by more. */
const highestRatio = 1032;

/**
 * Connection → the bytes that its messages may still grow beyond `freeRatio`. A limit on each message is not enough: one
 * read of a socket can hold dozens of small messages that each grow to that limit.
 */
const budgets = new WeakMap<Duplex, RateLimit>();

export interface DecompressOptions {
  readonly encoding: Encoding;
  readonly maxBytes: number;
  /** The connection on which the message came. */
  readonly socket: Duplex;
}

/** @throws RpcError. */
export function decompress(bytes: Buffer, { encoding, maxBytes, socket }: DecompressOptions): Buffer {
  if (encoding === 'identity') {
    throw new RpcError(StatusCode.INTERNAL, 'grpc: compressed flag set with identity or empty encoding');
  }
  const budget = budgets.get(socket) ?? new RateLimit({ burst: 32 << 20, perSecond: 8 << 20 });
  budgets.set(socket, budget);
  if (!budget.take(0)) {
    const text = 'grpc: too many highly compressed messages on this connection; send them more slowly or uncompressed';
    throw new RpcError(StatusCode.RESOURCE_EXHAUSTED, text);
  }
  try {
    const maxOutputLength = Math.min(maxBytes, largestMessageBytes);
    const message =
      encoding === 'gzip' ? gunzipSync(bytes, { maxOutputLength }) : inflateSync(bytes, { maxOutputLength });
    budget.take(Math.max(0, message.length - freeRatio * bytes.length));
    return message;
  } catch (error) {
    // A message can fail at its very end, after all the work.
    budget.take(Math.min(maxBytes, highestRatio * bytes.length));
    if (errorCodeOf(error) === 'ERR_BUFFER_TOO_LARGE') {
      const text = `grpc: received message after decompression larger than max ${maxBytes}`;
      throw new RpcError(StatusCode.RESOURCE_EXHAUSTED, text, { cause: error });
    }
    throw new RpcError(StatusCode.INTERNAL, 'grpc: failed to decompress the received message', { cause: error });
  }
}
