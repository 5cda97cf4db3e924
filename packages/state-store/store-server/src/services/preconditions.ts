/** Runs a check before each call of a service's handlers, whether they are unary, streaming or pushed. */
import { markHandled } from '@flotilla/base';
import { type CallContext, type Handlers, Pushed, type ServiceTable, pushStreamHandler } from '@flotilla/wire';

type Handler = (request: unknown, context: CallContext) => unknown;

/** Rejects a call by throwing. If it returns a promise, the call waits for that, and otherwise runs at once. */
export type Precondition = (request: unknown, context: CallContext) => Promise<void> | void;

export interface Service<T extends ServiceTable> {
  readonly table: T;
  readonly handlers: Handlers<T>;
}

/** @param preconditionOf returns the precondition of a method, or undefined if it has none */
export function withPreconditions<T extends ServiceTable>(
  { table, handlers }: Service<T>,
  preconditionOf: (name: string) => Precondition | undefined,
): Handlers<T> {
  const result: Record<string, unknown> = { ...handlers };
  for (const [name, { kind }] of Object.entries(table)) {
    const handler = result[name] as Handler | Pushed<unknown, unknown> | undefined;
    const check = preconditionOf(name);
    if (!handler || !check) continue;
    if (handler instanceof Pushed) {
      result[name] = pushStreamHandler<unknown, unknown>(async (request, sink, context) => {
        const checking = check(request, context);
        if (checking) await checking;
        await handler.handler(request, sink, context);
      });
      continue;
    }
    const checked: Handler = (request, context) => {
      const checking = check(request, context);
      if (!checking) return handler(request, context);
      const answer = checking.then(() => handler(request, context));
      return kind === 'unary' ? answer : streamOf(answer);
    };
    result[name] = checked;
  }
  return result as Handlers<T>;
}

function streamOf(answer: Promise<unknown>): AsyncIterable<unknown> {
  // The rejection reaches the caller only once it begins to read.
  markHandled(answer);
  return (async function* () {
    yield* (await answer) as AsyncIterable<unknown>;
  })();
}
