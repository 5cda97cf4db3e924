/**
 * Validates the `client-api-version` metadata, in which etcd clients report their version. Any valid UTF-8 value is
 * accepted.
 */
import { isUtf8 } from 'node:buffer';
import { toRpcError } from '@flotilla/mvcc';
import { type CallContext, type Handlers, Pushed, type ServiceTable, pushStreamHandler } from '@flotilla/wire';

export const clientVersionKey = 'client-api-version';

type Handler = (request: unknown, context: CallContext) => unknown;

/** Wraps handlers so that they reject a call whose `client-api-version` metadata is not valid UTF-8. */
export function readableClients<T extends ServiceTable>(handlers: Handlers<T>): Handlers<T> {
  const result: Record<string, unknown> = { ...handlers };
  for (const [name, value] of Object.entries(result)) {
    const handler = value as Handler | Pushed<unknown, unknown>;
    if (handler instanceof Pushed) {
      result[name] = pushStreamHandler<unknown, unknown>(async (request, sink, context) => {
        checkVersion(context);
        await handler.handler(request, sink, context);
      });
      continue;
    }
    const checking: Handler = (request, context) => {
      checkVersion(context);
      return handler(request, context);
    };
    result[name] = checking;
  }
  return result as Handlers<T>;
}

function checkVersion(context: CallContext): void {
  const version = context.metadata(clientVersionKey);
  // Metadata is decoded as Latin-1, one character per byte. The ASCII test is a fast path for the common case.
  if (version === undefined || /^[\x20-\x7e]*$/.test(version) || isUtf8(Buffer.from(version, 'latin1'))) return;
  throw toRpcError('invalidClientApiVersion');
}
