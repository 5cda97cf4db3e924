/**
 * Runs the backup hooks of pods. A post-backup hook is recorded in the store before any pre-backup hook starts, and
 * stays recorded until it has run or its pod has ended. This guarantees that the hook runs at least once, even if the
 * server crashes during the backup.
 */
import { type Pod, isFinished, isReady, nodes, pods } from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { execInPod } from '@flotilla/api-client/pod-exec';
import { OperatingError, errorCodeOf, errorMessageOf, timeoutSignal } from '@flotilla/base';
import { type PodHook, parseHook } from '../schedule/hooks.ts';
import type { BackupLock } from '../schedule/lock.ts';
import { readRecords } from '../schedule/records.ts';
import type { BackupSession } from './session.ts';

type HookContext = BackupSession & { readonly lock: BackupLock };

const keptOutputCharacters = 500;

const describeHook = ({ phase, pod }: PodHook): string =>
  `the ${phase}-backup hook of pod ${pod.namespace}/${pod.name}`;

/**
 * Runs the pods' pre-backup hooks, then `work`, and finally the post-backup hooks, even after a failure.
 * @param onPostFailure called with a message for each post-backup hook that failed
 * @throws OperatingError `HOOK_FAILED` if a pre-backup hook fails, `INVALID_ANNOTATION` if a hook annotation is
 *   invalid, and any error of `work`
 */
export async function withHooks<T>(
  context: HookContext,
  { users, onPostFailure }: { readonly users: readonly Pod[]; readonly onPostFailure: (text: string) => void },
  work: () => Promise<T>,
): Promise<T> {
  const [pre = [], post = []] = (['pre', 'post'] as const).map((phase) =>
    users.flatMap((pod) => parseHook(pod, phase) ?? []),
  );
  const isOwn = (hook: PodHook): boolean => post.some(({ pod }) => pod.uid === hook.pod.uid);
  if (post.length > 0) {
    const { owedHooks } = await readRecords(context.etcd, context);
    await context.lock.write('owedHooks', [...owedHooks.filter((hook) => !isOwn(hook)), ...post]);
  }
  try {
    for (const hook of pre) {
      await runHook(context, hook).catch((error: unknown) => {
        if (hook.onError === 'Fail' || context.signal.aborted) throw error;
        context.report(`${errorMessageOf(error)}; continuing, because the hook's on-error annotation is Continue`);
      });
    }
    return await work();
  } finally {
    if (post.length > 0) {
      for (const failure of await runOwedHooks(context, isOwn)) onPostFailure(failure);
      for (const hook of (await readRecords(context.etcd, context)).owedHooks.filter(isOwn))
        onPostFailure(`${describeHook(hook)} could not be started`);
    }
  }
}

/**
 * Runs the post-backup hooks that are recorded as pending, even if the backup was interrupted. A hook whose container
 * is unreachable stays pending. No hook runs once the backup lock is lost, because it could disturb the backup of the
 * next lock holder.
 * @returns a message for each hook that ran and failed
 */
export async function runOwedHooks(
  session: HookContext,
  isChosen: (hook: PodHook) => boolean = () => true,
): Promise<readonly string[]> {
  const context = { ...session, signal: session.lock.lost };
  let { owedHooks } = await readRecords(context.etcd, context);
  const failures: string[] = [];
  for (const hook of owedHooks.filter(isChosen)) {
    try {
      if (await isPodAlive(context, hook)) await runHook(context, hook);
    } catch (error) {
      context.signal.throwIfAborted();
      const hasRun = errorCodeOf(error) === 'HOOK_FAILED';
      if (hasRun && hook.onError === 'Fail') failures.push(errorMessageOf(error));
      else
        context.report(
          `${errorMessageOf(error)}; ${hasRun ? "continuing, because the hook's on-error annotation is Continue" : 'it will be tried again'}`,
        );
      if (!hasRun) continue;
    }
    owedHooks = owedHooks.filter((one) => one !== hook);
    await context.lock.write('owedHooks', owedHooks);
  }
  return failures;
}

/**
 * Returns true if the hook's pod still exists and has not terminated.
 * @throws OperatingError `HOOK_NOT_STARTED` if the pod's node is not Ready, so that the caller does not wait for a
 *   connection to that node
 */
async function isPodAlive({ api, signal }: HookContext, hook: PodHook): Promise<boolean> {
  const pod = await unlessNotFound(api.resource(pods).get(hook.pod, { signal }));
  if (pod?.metadata.uid !== hook.pod.uid || isFinished(pod)) return false;
  const name = pod.spec.nodeName ?? '';
  if (isReady(await unlessNotFound(api.resource(nodes).get({ name }, { signal })))) return true;
  throw new OperatingError('HOOK_NOT_STARTED', `${describeHook(hook)} could not be started: node ${name} is not Ready`);
}

/**
 * Runs a hook's command in its container. The command's output is only sent to the progress report, and never put in an
 * error, because error messages appear in `flotilla status`, which workers can read.
 * @throws OperatingError `HOOK_FAILED` if the command failed, or `HOOK_NOT_STARTED` if it is unknown whether the
 *   command ran
 */
async function runHook({ apiAccess, signal, report }: HookContext, hook: PodHook): Promise<void> {
  const { pod, container, command, timeoutMs } = hook;
  const timeout = timeoutSignal(timeoutMs);
  const seen = { output: '', hasStarted: false };
  const failed = (code: string, how: string): OperatingError => {
    if (seen.output.trim() !== '') report(`${describeHook(hook)} printed: ${JSON.stringify(seen.output.trim())}`);
    return new OperatingError(code, `${describeHook(hook)} ${how}`);
  };
  report(`running ${describeHook(hook)}`);
  const exitCode = await execInPod(apiAccess, {
    namespace: pod.namespace,
    pod: pod.name,
    container,
    command,
    onStart: () => (seen.hasStarted = true),
    onOutput: (bytes) => (seen.output = (seen.output + bytes.toString()).slice(-keptOutputCharacters)),
    signal: AbortSignal.any([signal, timeout]),
  }).catch((error: unknown) => {
    if (timeout.aborted && seen.hasStarted)
      throw failed('HOOK_FAILED', `did not end within its timeout of ${timeoutMs / 1000} s`);
    throw failed(
      errorCodeOf(error) === 'EXEC_FAILED' ? 'HOOK_FAILED' : 'HOOK_NOT_STARTED',
      `could not be run: ${errorMessageOf(error)}`,
    );
  });
  if (exitCode !== 0) throw failed('HOOK_FAILED', `exited with code ${exitCode}`);
}
