/**
 * Applies the objects that `flotilla up` is given. The config's `initialObjects` may be policies and quotas, so
 * `--apply` and the manifest folder are applied only once all of them exist.
 */
import { throwExplained } from '@flotilla/api-client/rest';
import { OperatingError, errorMessageOf, repeat, systemClock } from '@flotilla/base';
import { type Manifest, readManifests } from '@flotilla/cluster/manifests';
import type { LocalCluster } from '@flotilla/local-cluster';
import { openObjectClient } from '../cluster-choice/with-client.ts';
import type { ApplyOptions } from '../objects/apply.ts';

type Tell = ApplyOptions['tell'];

export async function applyTo(
  { state }: Pick<LocalCluster, 'state'>,
  manifests: readonly Manifest[],
  options: Omit<ApplyOptions, 'namespace'>,
): Promise<void> {
  if (manifests.length === 0) return;
  const { applyManifests } = await import('../objects/apply.ts');
  const client = await openObjectClient(state.privateKubeconfig);
  await applyManifests(client, manifests, { namespace: 'default', ...options })
    .catch(throwExplained)
    .finally(() => client.close());
}

/**
 * Creates the missing objects of the `initialObjects` manifest. A rejected object does not keep later ones back.
 * @throws OperatingError `NOT_READY`, naming each rejected object
 */
export async function createInitialObjects(
  cluster: Pick<LocalCluster, 'state'>,
  file: string | null | undefined,
  tell: Tell,
): Promise<void> {
  if (!file) return;
  await applyTo(cluster, readManifests(file), { tell, onlyCreates: true }).catch((cause: unknown) => {
    const rejections = errorMessageOf(cause).replaceAll('\n', '; ');
    throw new OperatingError('NOT_READY', `initial objects in ${file} were rejected: ${rejections}`, { cause });
  });
}

/**
 * Retries the initial objects until all exist or the signal is aborted, and shows the failure in `status` meanwhile.
 * The user may correct the file, and a user's webhook rejects objects after a restart only until its pod runs again.
 */
export async function retryInitialObjects(
  cluster: Pick<LocalCluster, 'state' | 'onProblem'>,
  file: string | null | undefined,
  { tell, signal }: { readonly tell: Tell; readonly signal: AbortSignal },
): Promise<void> {
  const round = async () => {
    const problem = await createInitialObjects(cluster, file, tell).then(() => undefined, errorMessageOf);
    if (!signal.aborted) cluster.onProblem('initial objects', problem);
    return problem === undefined ? ('stop' as const) : undefined;
  };
  await repeat(round, { clock: systemClock, signal, periodMs: 2_000 });
}
