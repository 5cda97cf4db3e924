/**
 * A preload module that removes three costs from each process that runs tests. Together they are half of its CPU time.
 *
 * - tap follows every promise with an async hook, only to find the test that an uncaught error belongs to. Tests run
 *   one at a time, so the innermost running test gets the error instead.
 * - V8 optimizes thousands of functions that are not called often enough afterwards to repay it.
 * - Node 20 reads each of a thousand modules with four calls to its thread pool.
 */
import asyncHooks from 'node:async_hooks';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { setFlagsFromString } from 'node:v8';

/** Makes TurboFan wait about 15 times as long as usual. */
const optimizeLate =
  Number.parseInt(process.versions.v8, 10) < 12
    ? '--interrupt-budget=1000000'
    : '--invocation-count-for-turbofan=45000';

interface RunningTest {
  readonly activeSubtests?: ReadonlySet<RunningTest>;
  threw(error: unknown): unknown;
}

function innermost(test: RunningTest): RunningTest {
  const subtest = [...(test.activeSubtests ?? [])].at(-1);
  return subtest ? innermost(subtest) : test;
}

function failRunningTestOnUncaughtErrors(root: RunningTest): void {
  // Both listeners come before tap's own handling, which would end all remaining tests of the process.
  process.on('unhandledRejection', (reason) => {
    if (process.listenerCount('unhandledRejection') === 1) throw reason;
  });
  process.prependListener('uncaughtExceptionMonitor', (error: unknown, tapCaught) => {
    if (process.hasUncaughtExceptionCaptureCallback() || process.listenerCount('uncaughtException') > 0) return;
    innermost(root).threw(Object.assign(error instanceof Object ? error : { error }, { tapCaught }));
    // This keeps the process alive for the remaining tests.
    process.setUncaughtExceptionCaptureCallback(() => process.setUncaughtExceptionCaptureCallback(null));
  });
}

setFlagsFromString(optimizeLate);

const { readFile } = fs.promises;
const readModule = async (url: URL): Promise<Buffer> => fs.readFileSync(url);
Object.assign(fs.promises, {
  readFile: (...[path, options]: Parameters<typeof readFile>) =>
    path instanceof URL && path.pathname.endsWith('.js') && !options ? readModule(path) : readFile(path, options),
});

// tap creates its hook while it loads. A process that inherits this preload but runs no tests keeps Node's handling.
const { createHook } = asyncHooks;
asyncHooks.createHook = () => {
  asyncHooks.createHook = createHook;
  syncBuiltinESMExports();
  void import('tap').then(({ default: root }) => failRunningTestOnUncaughtErrors(root));
  return createHook({});
};
syncBuiltinESMExports();
