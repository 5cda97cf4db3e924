/**
 * Each test loads this before tap. tap traces every promise with an async hook, only to know which test an uncaught error belongs to; that
 * takes a tenth of the time of a test that runs a server. Here tap gets a hook that traces nothing, and an uncaught error fails the innermost
 * test that runs.
 */
import asyncHooks, { type AsyncHook } from 'node:async_hooks';
import { syncBuiltinESMExports } from 'node:module';
import type { Base, TestBase } from 'tap';

function innermost(test: Base | TestBase): Base {
  const [running] = 'activeSubtests' in test ? test.activeSubtests : [];
  return running ? innermost(running) : test;
}

function failRunningTest(error: unknown): void {
  // Threads and forks of a test load this module too, and most of them have no tap.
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
