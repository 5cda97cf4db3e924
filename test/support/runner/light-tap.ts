/**
 * Loads tap without its async hook, which follows every promise and takes up to a third of a unit test's CPU time. The
 * hook only tells tap which test an uncaught error belongs to. Here the error fails the test that is running.
 */
import asyncHooks from 'node:async_hooks';
import { syncBuiltinESMExports } from 'node:module';
import type { TestBase } from 'tap';

const { createHook } = asyncHooks;
asyncHooks.createHook = () => createHook({});
syncBuiltinESMExports();
export const { default: root } = await import('tap');
asyncHooks.createHook = createHook;
syncBuiltinESMExports();

function innermost(test: TestBase): TestBase {
  const [running] = test.activeSubtests;
  return running ? innermost(running as TestBase) : test;
}

process.on('uncaughtException', (error) => {
  // After the last test, tap only prints the error.
  process.exitCode = 1;
  innermost(root).threw(error);
});
