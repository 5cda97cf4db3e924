/** Test helpers that attach an auth token to a call, and that describe how a call was rejected. */
import { RpcError } from '@flotilla/wire';

/** Call options that carry an auth token in their metadata. */
export interface As {
  readonly metadata: Readonly<Record<string, string>>;
}

export const withToken = (token: string): As => ({ metadata: { token } });

/** Awaits a call, and returns `ok` if it succeeds, or its gRPC status code and message if it is rejected. */
export async function rejection(call: Promise<unknown> | AsyncIterable<unknown>): Promise<string> {
  try {
    if (call instanceof Promise) await call;
    else for await (const _ of call);
  } catch (error) {
    if (error instanceof RpcError) return `${error.status} ${error.message}`;
    throw error;
  }
  return 'ok';
}
