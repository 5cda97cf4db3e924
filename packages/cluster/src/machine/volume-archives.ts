/** `flotilla volume export` and `import`, for the volumes that the built-in provisioner keeps on this machine. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import {
  isFinished,
  localProvisioner,
  nodes,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
  selectedNodeAnnotation,
  storageClassOf,
  storageClasses,
  volumeDirectoryName,
  volumeNodeLabel,
} from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import { type ArchiveOptions, mayHaveFiles, packTree, unpackTree } from '@flotilla/linux';
import { readMachineRecord } from '../state/machine-record.ts';
import { type MachineContext, waitUntil } from './context.ts';

export interface VolumeTransfer extends ArchiveOptions, Pick<MachineContext, 'state' | 'clock' | 'report'> {
  readonly api: ApiClient;
  readonly claim: { readonly namespace: string; readonly name: string };
}

const provisionTimeoutMs = 30_000;

/** @throws OperatingError `VOLUME_UNUSABLE`, `ARCHIVE_FAILED` */
export async function exportVolume(transfer: VolumeTransfer): Promise<void> {
  const directory = await directoryOf(transfer);
  const user = await podUsing(transfer);
  if (user !== undefined) transfer.report(`Warning: pod ${user} uses the claim, so the archive may be inconsistent`);
  const warnings = await packTree(directory, transfer);
  if (warnings !== '') transfer.report(warnings.trim());
}

/** A claim that waits for its first pod gets its volume now. @throws OperatingError `VOLUME_UNUSABLE`, `ARCHIVE_FAILED` */
export async function importVolume(
  transfer: VolumeTransfer,
  { replace }: { readonly replace: boolean },
): Promise<void> {
  await provision(transfer);
  const directory = await directoryOf(transfer);
  const check = async (): Promise<void> => {
    const user = await podUsing(transfer);
    if (user !== undefined) throw unusable(transfer, `is used by pod ${user}: delete it, or scale its workload to 0`);
    if (!replace && mayHaveFiles(directory)) throw unusable(transfer, 'has files: --replace discards them');
  };
  await check();
  await unpackTree(directory, transfer, check);
}

function unusable({ claim }: VolumeTransfer, why: string): OperatingError {
  return new OperatingError('VOLUME_UNUSABLE', `claim ${claim.namespace}/${claim.name} ${why}`);
}

async function directoryOf(transfer: VolumeTransfer): Promise<string> {
  const { api, claim, state, signal } = transfer;
  const { volumeName = '' } = (await api.resource(persistentVolumeClaims).get(claim, { signal })).spec;
  if (volumeName === '') throw unusable(transfer, 'has no volume yet');
  const volume = await api.resource(persistentVolumes).get({ name: volumeName }, { signal });
  const name = volumeDirectoryName(volume);
  if (name === undefined) throw unusable(transfer, `was not provisioned by ${localProvisioner}: use \`kubectl cp\``);
  const directory = join(state.volumes, name);
  if (existsSync(directory)) return directory;
  const node = volume.metadata.labels?.[volumeNodeLabel];
  throw unusable(
    transfer,
    node === undefined
      ? `has lost its directory ${directory}`
      : `has no files here: node ${node} has them once a pod has used it`,
  );
}

/** Selects a node for the claim, as the scheduler would. On a host only a pod's start creates the directory. */
async function provision(transfer: VolumeTransfer): Promise<void> {
  const { api, claim, state, signal } = transfer;
  const claims = api.resource(persistentVolumeClaims);
  const found = await unlessNotFound(claims.get(claim, { signal }));
  if (!found) throw unusable(transfer, 'does not exist: create the PersistentVolumeClaim first');
  if (found.spec.volumeName || storageClassOf(found) === '' || readMachineRecord(state)) return;
  const storageClass = await unlessNotFound(
    api.resource(storageClasses).get({ name: storageClassOf(found) }, { signal }),
  );
  const [node] = (await api.resource(nodes).list({ limit: 1, signal })).items;
  if (storageClass?.provisioner !== localProvisioner || !node) return;
  const body = { metadata: { annotations: { [selectedNodeAnnotation]: node.metadata.name } } };
  await claims.patch(claim, { type: 'application/merge-patch+json', body }, { signal });
  const unbound = `claim ${claim.name} has no volume; its events say why`;
  await waitUntil(
    transfer,
    async () => ((await claims.get(claim, { signal })).spec.volumeName ? undefined : unbound),
    provisionTimeoutMs,
  );
}

async function podUsing({ api, claim: { namespace, name }, signal }: VolumeTransfer): Promise<string | undefined> {
  const { items } = await api.resource(pods).list({ namespace, signal });
  return items
    .filter((pod) => !isFinished(pod))
    .find(({ metadata, spec }) =>
      spec.volumes?.some(
        (volume) =>
          name === (volume.ephemeral ? `${metadata.name}-${volume.name}` : volume.persistentVolumeClaim?.claimName),
      ),
    )?.metadata.name;
}
