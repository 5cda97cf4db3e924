/** Holds the state and settings that all calls on one built-in gRPC server share. */
import type { RpcServerOptions } from '../rpc/server.ts';
import { RpcError, StatusCode } from '../rpc/status.ts';
import { toRpcError } from './answers.ts';
import { Deadlines } from './deadlines.ts';
import type { MountedMethod } from './methods.ts';
import { defaultMaxReceiveBytes } from '../rpc/message-size.ts';

export class CallHost {
  readonly deadlines = new Deadlines();
  readonly maxReceiveBytes: number;
  readonly onReceived: ((bytes: number) => void) | undefined;
  readonly onSent: ((bytes: number) => void) | undefined;
  readonly #onBug: RpcServerOptions['onBug'];

  constructor(options: RpcServerOptions) {
    this.maxReceiveBytes = options.maxReceiveBytes ?? defaultMaxReceiveBytes;
    this.onReceived = options.onReceived;
    this.onSent = options.onSent;
    this.#onBug = options.onBug;
  }

  /**
   * Converts an error from a handler to an RpcError. Any other kind of error is a bug, and is also reported to `onBug`.
   */
  statusOf({ method }: MountedMethod, error: unknown): RpcError {
    if (!(error instanceof RpcError)) this.#onBug?.(method.path, error);
    return toRpcError(error);
  }
}

/**
 * Decodes a request message for a method.
 * @throws RpcError INTERNAL if the bytes are not a valid request
 */
export function decodeRequest({ method }: MountedMethod, bytes: Uint8Array): unknown {
  try {
    return method.request.decode(bytes);
  } catch (error) {
    const text = `grpc: error unmarshalling request: ${error instanceof Error ? error.message : 'malformed'}`;
    throw new RpcError(StatusCode.INTERNAL, text, { cause: error });
  }
}

/** Returns the error for a call whose unread responses were dropped to make room for other clients. */
export function readTooSlowly(): RpcError {
  const text = 'the request has been carried out, but its response is dropped because the client reads too slowly';
  return new RpcError(StatusCode.UNAVAILABLE, text);
}

export function deadlineExceeded(): RpcError {
  return new RpcError(StatusCode.DEADLINE_EXCEEDED, 'context deadline exceeded');
}
