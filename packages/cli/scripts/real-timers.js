/**
 * The bundler replaces these globals of the store's library and its gRPC engine with their real values. So a test's fake
 * timers stop neither an embedded store nor its client. The engine is loaded late, and takes what the library has saved.
 */
import { performance as realPerformance } from 'node:perf_hooks';
import realProcess from 'node:process';
import timers from 'node:timers';

const saved = (globalThis[Symbol.for('flotilla.realTimers')] ??= {
  ...timers,
  Date: globalThis.Date,
  nextTick: realProcess.nextTick,
  performance: realPerformance,
  queueMicrotask: globalThis.queueMicrotask,
});

export const { clearImmediate, clearInterval, clearTimeout, setImmediate, setInterval, setTimeout } = saved;
export const { Date, performance, queueMicrotask } = saved;
const { nextTick } = saved;
export { nextTick as 'process.nextTick' };
