/**
 * A preload module that every test loads before tap. tap traces every promise with an async hook, only to find out
 * which test an uncaught error belongs to. That costs a tenth of the run time of a test that runs a server. This module
 * gives tap a hook that traces nothing, and makes an uncaught error fail the innermost running test instead.
 */
import asyncHooks, { type AsyncHook } from 'node:async_hooks';
import { syncBuiltinESMExports } from 'node:module';
import type { Base, TestBase } from 'tap';

function innermost(test: Base | TestBase): Base {
  const [running] = 'activeSubtests' in test ? test.activeSubtests : [];
  return running ? innermost(running) : test;
}

function failRunningTest(error: unknown): void {
  // Import tap only when needed, because a test's worker threads and forked processes load this module too, and most of
  // them do not use tap.
  void import('tap').then(({ default: root }) => innermost(root).threw(error));
}

const idleHook: AsyncHook = {
  enable() {
    process.on('uncaughtException', failRunningTest);
    return idleHook;
  },
  disable() {
    process.off('uncaughtException', failRunningTest);
    return idleHook;
  },
};

asyncHooks.createHook = () => idleHook;
syncBuiltinESMExports();
