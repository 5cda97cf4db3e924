/** Runs a lifecycle hook of a container: one of the actions of a probe, or a sleep. */
import type { LifecycleHandler } from '@flotilla/api';
import { sleep } from '@flotilla/base';
import { check, type CheckResult, type CheckTarget } from './check.ts';
import type { PodSurroundings } from '../worker/surroundings.ts';

export interface HookRun extends Omit<CheckTarget, 'runtime' | 'dial' | 'clock' | 'isHook'> {
  readonly hook: LifecycleHandler;
}

export async function runHook({ runtime, dial, clock }: PodSurroundings, run: HookRun): Promise<CheckResult> {
  const { hook, timeoutMs, signal } = run;
  if (!hook.sleep) return check(hook, { ...run, runtime, dial, clock, isHook: true });
  await sleep(clock, Math.min(hook.sleep.seconds * 1000, timeoutMs), signal);
  return { success: true };
}
