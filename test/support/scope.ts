/**
 * Cleanup scopes for programs that use the test fixtures without a test runner, such as benchmarks. A scope collects
 * teardown callbacks, and runs them when its part of the program finishes, fails or is interrupted.
 */
import type { Teardown } from './cluster.ts';

interface Scope extends Teardown {
  close(): Promise<void>;
}

const open = new Set<Scope>();
let over = false;

function openScope(): Scope {
  // After an interruption, refuse to open a new scope, because nothing would close it before the process exits.
  if (over) throw new Error('it was interrupted: nothing starts any more');
  const callbacks: (() => Promise<void> | void)[] = [];
  let closing: Promise<void> | undefined;
  const endAll = async (): Promise<void> => {
    for (let last = callbacks.pop(); last; last = callbacks.pop()) await last();
    open.delete(scope);
  };
  const scope: Scope = {
    teardown: (callback) => void callbacks.push(callback),
    close: () => (closing ??= endAll()),
  };
  open.add(scope);
  return scope;
}

/**
 * Runs `use` with a new scope. When `use` returns or throws, runs the teardown callbacks that it registered, in reverse
 * order.
 */
export async function withScope<T>(use: (scope: Teardown) => Promise<T>): Promise<T> {
  const scope = openScope();
  try {
    return await use(scope);
  } finally {
    await scope.close();
  }
}

/** Closes all open scopes, and prevents new ones from being opened. */
async function closeAllScopes(): Promise<void> {
  over = true;
  await Promise.all([...open].map((scope) => scope.close()));
}

/**
 * Installs handlers that close all scopes and then exit the process on SIGINT, SIGTERM or an uncaught exception.
 * Further signals are ignored, so that the cleanup is not abandoned halfway.
 */
export function endWithScopes(say: (line: string) => void): void {
  let ending: Promise<void> | undefined;
  const end = (code: number): void => {
    ending ??= closeAllScopes().finally(() => process.exit(code));
  };
  for (const signal of ['SIGINT', 'SIGTERM'] as const) {
    process.on(signal, () => {
      if (!ending) say('stopping');
      end(130);
    });
  }
  process.on('uncaughtException', (error) => {
    // Do not print errors that occur during the cleanup. Work in progress is expected to fail when its resources are
    // closed.
    if (!ending) say(error.stack ?? String(error));
    end(1);
  });
}
