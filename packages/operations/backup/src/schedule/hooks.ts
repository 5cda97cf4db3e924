/**
 * Parses the annotations that control how a claim is backed up: Velero's hook annotations on its pods, and two Flotilla
 * annotations on the claim.
 */
import { type Annotation, type PersistentVolumeClaim, type Pod, stopPodsAnnotation } from '@flotilla/api';
import { OperatingError, durationMs } from '@flotilla/base';

export interface PodHook {
  readonly phase: 'pre' | 'post';
  readonly pod: { readonly namespace: string; readonly name: string; readonly uid: string };
  readonly container: string;
  readonly command: readonly string[];
  readonly onError: 'Fail' | 'Continue';
  readonly timeoutMs: number;
}

export interface ClaimBackupOptions {
  readonly stopsPods: boolean;
  /**
   * A directory at the volume's top level, into which a pre-backup hook writes its output. If set, only this directory
   * is backed up instead of the whole volume.
   */
  readonly directory: string | undefined;
}

/**
 * Names a directory at the top of the volume, such as one into which a hook dumps a database. While a pod uses the
 * claim, a backup contains only that directory, and a restore turns its contents into the whole volume.
 */
const directoryAnnotation = 'flotilla.dev/backup-directory' satisfies Annotation<{
  on: 'PersistentVolumeClaim';
  value: 'text';
  writer: 'tenant';
  isPublic: true;
}>;

function invalidAnnotation(owner: string, key: string, problem: string): OperatingError {
  return new OperatingError('INVALID_ANNOTATION', `the annotation ${key} of ${owner} ${problem}`);
}

/**
 * Parses a pod's Velero hook annotations for one phase. Returns undefined if the pod has no such hook. The defaults are
 * Velero's: the first container, `Fail`, and 30 s. Unlike Velero, which uses the default for a value that it cannot
 * parse, this function throws, so that typos are noticed.
 * @throws OperatingError `INVALID_ANNOTATION` if a value is invalid
 */
export function parseHook({ metadata, spec }: Pod, phase: PodHook['phase']): PodHook | undefined {
  const { namespace = '', name, uid = '', annotations = {} } = metadata;
  // Velero's legacy annotations have no phase prefix, and Velero still treats them as a pre-backup hook.
  const prefixes = [`${phase}.hook.backup.velero.io`, ...(phase === 'pre' ? ['hook.backup.velero.io'] : [])];
  const prefix = prefixes.find((one) => annotations[`${one}/command`]);
  if (prefix === undefined) return undefined;
  const read = (field: string): string | undefined => annotations[`${prefix}/${field}`] || undefined;
  const invalid = (field: string, problem: string) => invalidAnnotation(`pod ${name}`, `${prefix}/${field}`, problem);

  const command = parseCommand(read('command') ?? '');
  if (!command) throw invalid('command', 'is not a JSON array of strings');
  const container = read('container') ?? spec.containers[0]?.name ?? '';
  if (![...spec.containers, ...(spec.initContainers ?? [])].some((one) => one.name === container))
    throw invalid('container', 'names no container of the pod');
  const onError = read('on-error') ?? 'Fail';
  if (onError !== 'Fail' && onError !== 'Continue') throw invalid('on-error', 'is neither Fail nor Continue');
  const timeoutMs = durationMs(read('timeout') ?? '0');
  if (timeoutMs === undefined || timeoutMs < 0) throw invalid('timeout', 'is not a duration, such as 90s or 10m');
  return { phase, pod: { namespace, name, uid }, container, command, onError, timeoutMs: timeoutMs || 30_000 };
}

/**
 * Parses a hook command, which is either a JSON array of strings or the path of a program without arguments. Returns
 * undefined if the array is invalid.
 */
function parseCommand(text: string): readonly string[] | undefined {
  if (!text.startsWith('[')) return [text];
  try {
    const words = JSON.parse(text) as readonly unknown[];
    return words.length > 0 && words.every((word) => typeof word === 'string') ? words : undefined;
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

/**
 * Parses the backup annotations of a PersistentVolumeClaim.
 * @throws OperatingError `INVALID_ANNOTATION` if a value is invalid
 */
export function parseClaimOptions({ metadata }: PersistentVolumeClaim): ClaimBackupOptions {
  const { [stopPodsAnnotation]: stop = 'false', [directoryAnnotation]: directory } = metadata.annotations ?? {};
  const owner = `claim ${metadata.name}`;
  if (stop !== 'true' && stop !== 'false')
    throw invalidAnnotation(owner, stopPodsAnnotation, 'is neither true nor false');
  if (directory !== undefined && /^\.{0,2}$|\//.test(directory))
    throw invalidAnnotation(owner, directoryAnnotation, 'is not the name of a directory at the top of the volume');
  return { stopsPods: stop === 'true', directory };
}

/** Groups the claims that share a pod, so that one round of hooks covers all claims of that pod. */
export function groupBySharedPods<Claim extends { readonly podUids: readonly string[] }>(
  claims: readonly Claim[],
): readonly (readonly Claim[])[] {
  let groups: readonly (readonly Claim[])[] = [];
  for (const claim of claims) {
    const joined = groups.filter((group) =>
      group.some(({ podUids }) => podUids.some((uid) => claim.podUids.includes(uid))),
    );
    groups = [...groups.filter((group) => !joined.includes(group)), [...joined.flat(), claim]];
  }
  return groups;
}
