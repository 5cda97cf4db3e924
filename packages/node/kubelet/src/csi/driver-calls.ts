/** Makes the CSI calls to a driver for one volume of one pod. Each call reads its Secret again. */
import { type CSIDriverSpec, type FsStats, type Pod, type SecretReference, timestamp } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { clampInteger } from '@flotilla/wire';
import { csi } from '@flotilla/wire/csi';
import { readConfigObject } from '../pod/config-objects.ts';
import type { PodTokens } from '../volume/projected/service-account-tokens.ts';
import type { DriverClient } from './driver-client.ts';
import { type VolumeSpec, buildVolumeCapability, podInfoVolumeContext } from './volume-spec.ts';

export interface VolumeCall {
  readonly client: ApiClient;
  readonly driver: DriverClient;
  /** The spec of the driver's CSIDriver object. Empty if that object does not exist. */
  readonly settings: CSIDriverSpec;
  readonly pod: Pod;
  readonly spec: VolumeSpec;
  readonly targetPath: string;
  /** The path at which the volume is staged. Undefined for a volume that does not use staging. */
  readonly stagingPath: string | undefined;
  /** Aborts waits and API requests, but not calls to the driver. */
  readonly signal: AbortSignal;
}

type Strings = Readonly<Record<string, string>>;

export async function stageVolume(call: VolumeCall, publishContext: Strings): Promise<void> {
  const { driver, spec, stagingPath = '' } = call;
  const request = {
    volume_id: spec.handle,
    publish_context: publishContext,
    staging_target_path: stagingPath,
    volume_capability: await capabilityFor(call, await groupForDriver(call)),
    secrets: await readSecret(call, spec.stageSecret),
    volume_context: spec.attributes,
  };
  await driver.call('NodeStageVolume', request);
}

export async function publishVolume(call: VolumeCall, publishContext: Strings, tokens: PodTokens): Promise<void> {
  const { driver, settings, pod, spec, targetPath, stagingPath = '' } = call;
  const tokenEntry = await tokensFor(call, tokens);
  const areTokensSecret = settings.serviceAccountTokenInSecrets === true;
  const request = {
    volume_id: spec.handle,
    publish_context: publishContext,
    staging_target_path: stagingPath,
    target_path: targetPath,
    volume_capability: await capabilityFor(call, await groupForDriver(call)),
    readonly: spec.readOnly,
    secrets: { ...(await readSecret(call, spec.publishSecret)), ...(areTokensSecret && tokenEntry) },
    // The pod info and tokens come last, so that the attributes of an inline volume cannot override them to impersonate
    // another pod.
    volume_context: {
      ...spec.attributes,
      ...(settings.podInfoOnMount === true && podInfoVolumeContext(pod, spec)),
      ...(!areTokensSecret && tokenEntry),
    },
  };
  await driver.call('NodePublishVolume', request);
}

export async function expandVolume(call: VolumeCall, bytes: number): Promise<void> {
  const { driver, spec, targetPath, stagingPath = '' } = call;
  const request = {
    volume_id: spec.handle,
    volume_path: targetPath,
    capacity_range: { required_bytes: bytes },
    staging_target_path: stagingPath,
    volume_capability: await capabilityFor(call, undefined),
    secrets: await readSecret(call, spec.expandSecret),
  };
  await driver.call('NodeExpandVolume', request);
}

/**
 * Returns a volume's usage as reported by the driver, or undefined if the driver does not support volume statistics.
 */
export async function readVolumeStats(
  { driver, spec, targetPath }: VolumeCall,
  nowMs: number,
): Promise<FsStats | undefined> {
  if (!(await driver.supports('GET_VOLUME_STATS'))) return undefined;
  const { usage } = await driver.call('NodeGetVolumeStats', { volume_id: spec.handle, volume_path: targetPath });
  const { BYTES, INODES } = csi.v1.VolumeUsage.Unit;
  const [bytes, inodes] = [BYTES, INODES].map((wanted) => usage.find(({ unit }) => unit === wanted));
  return {
    time: timestamp(nowMs),
    availableBytes: clampInteger(bytes?.available),
    capacityBytes: clampInteger(bytes?.total),
    usedBytes: clampInteger(bytes?.used),
    inodesFree: clampInteger(inodes?.available),
    inodes: clampInteger(inodes?.total),
    inodesUsed: clampInteger(inodes?.used),
  };
}

/** Returns the pod's `fsGroup` if the driver applies it instead of the kubelet, and otherwise undefined. */
export async function groupForDriver({ driver, pod }: VolumeCall): Promise<number | undefined> {
  return (await driver.supports('VOLUME_MOUNT_GROUP')) ? pod.spec.securityContext?.fsGroup : undefined;
}

async function capabilityFor({ driver, spec }: VolumeCall, group: number | undefined) {
  return buildVolumeCapability(spec, { countsWriters: await driver.supports('SINGLE_NODE_MULTI_WRITER'), group });
}

async function readSecret({ client, signal }: VolumeCall, reference: SecretReference | undefined): Promise<Strings> {
  if (!reference) return {};
  const { namespace = '', name = '' } = reference;
  const secret = await readConfigObject(client, { kind: 'secret', namespace, name, optional: false }, signal);
  return Object.fromEntries([...(secret?.values ?? [])].map(([key, value]) => [key, value.toString()]));
}

async function tokensFor(
  { settings: { tokenRequests = [] }, pod, signal }: VolumeCall,
  tokens: PodTokens,
): Promise<Strings> {
  if (tokenRequests.length === 0) return {};
  const entries = tokenRequests.map(async (wanted) => {
    const { text, expiresAtMs } = await tokens.get(pod, wanted, signal);
    return [wanted.audience, { token: text, expirationTimestamp: timestamp(expiresAtMs) }] as const;
  });
  return { 'csi.storage.k8s.io/serviceAccount.tokens': JSON.stringify(Object.fromEntries(await Promise.all(entries))) };
}
