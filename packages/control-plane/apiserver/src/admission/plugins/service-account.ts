/** A pod acts as a service account of its namespace: `default` unless it names one. One that does not exist is rejected. */
import {
  type Container,
  type Pod,
  type ServiceAccount,
  type Volume,
  type VolumeMount,
  generatedName,
  isMirrorPod,
  namedObjects,
  serviceAccounts,
} from '@flotilla/api';
import { type Clock, type Randomness, sleep } from '@flotilla/base';
import {
  type AdmissionAttributes,
  type AdmissionPlugin,
  type ClusterReader,
  isCreation,
  admissionRejection,
} from '../plugin.ts';

const enforcesSecrets = 'kubernetes.io/enforce-mountable-secrets';
/** The annotation is read as Go reads a boolean. */
const spellingsOfTrue = new Set(['1', 't', 'T', 'true', 'True', 'TRUE']);

export interface AccountDependencies {
  readonly clock: Clock;
  readonly randomness: Randomness;
  /** Whether this server issues tokens. */
  readonly givesTokens: boolean;
}

export function serviceAccount({ clock, randomness, givesTokens }: AccountDependencies): AdmissionPlugin {
  return {
    name: 'ServiceAccount',
    resources: ['pods'],
    async mutate(attributes, cluster) {
      const pod = attributes.object as Pod;
      // A mirror pod shows a static pod of a kubelet, which has no service account.
      if (!isCreation(attributes) || isMirrorPod(pod)) return pod;
      const { serviceAccountName: given = '', imagePullSecrets = [] } = pod.spec;
      const name = given === '' ? 'default' : given;
      const account = await accountOf(attributes, cluster, { name, clock });
      const ofAccount = account?.imagePullSecrets ?? [];
      const named: Pod = {
        ...pod,
        spec: {
          ...pod.spec,
          serviceAccountName: name,
          ...(imagePullSecrets.length === 0 && ofAccount.length > 0 && { imagePullSecrets: ofAccount }),
        },
      };
      if (!account || !givesTokens || !wantsToken(pod, account)) return named;
      return withTokenVolume(
        named,
        generatedName(tokenVolumePrefix, () => randomness.next()),
      );
    },
    async validate(attributes, cluster) {
      const pod = attributes.object as Pod;
      const addsContainers = attributes.subresource === 'ephemeralcontainers';
      if (!isCreation(attributes) && !addsContainers) return;
      const { serviceAccountName = '', volumes = [] } = pod.spec;
      if (isMirrorPod(pod)) {
        if (serviceAccountName !== '')
          throw admissionRejection(attributes, 'a mirror pod may not reference service accounts');
        // Leave out the metadata, because a mirror pod would count as naming no objects.
        const { secrets } = namedObjects({ ...pod, metadata: { name: pod.metadata.name } });
        if (secrets.size > 0) throw admissionRejection(attributes, 'a mirror pod may not reference secrets');
        const hasToken = volumes.some(({ projected }) => projected?.sources?.some((one) => one.serviceAccountToken));
        if (hasToken)
          throw admissionRejection(attributes, 'a mirror pod may not use ServiceAccountToken volume projections');
        return;
      }
      if (serviceAccountName === '') return;
      const account = await accountOf(attributes, cluster, { name: serviceAccountName, clock });
      if (!account || !spellingsOfTrue.has(account.metadata.annotations?.[enforcesSecrets] ?? '')) return;
      // The rest of a running pod was judged when the pod was made.
      const { ephemeralContainers = [] } = pod.spec;
      checkSecrets(attributes, addsContainers ? { containers: [], ephemeralContainers } : pod.spec, account);
    },
  };
}

/** Several tries are needed because the controller creates the account `default` a moment after its namespace. */
const triesMax = 10;
const retryMs = 100;

/** Undefined in a cluster that has no accounts `default`, such as one without controllers. */
async function accountOf(
  attributes: AdmissionAttributes,
  cluster: ClusterReader,
  { name, clock }: { readonly name: string; readonly clock: Clock },
): Promise<ServiceAccount | undefined> {
  const { namespace } = attributes;
  for (let tries = 1; ; tries++) {
    const account = await cluster.get(serviceAccounts, name, namespace);
    if (account) return account;
    const isMade = name === 'default' && (await cluster.get(serviceAccounts, name, 'kube-system')) !== undefined;
    if (name === 'default' && !isMade) return undefined;
    if (name !== 'default' || tries === triesMax) break;
    await sleep(clock, retryMs);
  }
  throw admissionRejection(
    attributes,
    `error looking up service account ${namespace}/${name}: serviceaccount ${JSON.stringify(name)} not found`,
  );
}

type Variables = Pick<Container, 'env' | 'envFrom'>;

/** The containers of all sorts, each with the words by which a rejection names it. */
function allContainers(spec: Pod['spec']): readonly (Variables & { readonly container: string })[] {
  const named = (sort: string, list: readonly (Variables & { readonly name: string })[] = []) =>
    list.map(({ name, env, envFrom }) => ({ container: `${sort} ${name}`, env, envFrom }));
  return [
    ...named('init container', spec.initContainers),
    ...named('container', spec.containers),
    ...named('ephemeral container', spec.ephemeralContainers),
  ];
}

/** An account may say that its pods get no secrets but those that it lists. */
function checkSecrets(attributes: AdmissionAttributes, spec: Pod['spec'], account: ServiceAccount): void {
  const listed = new Set((account.secrets ?? []).map(({ name }) => name));
  const rule = `is not allowed because service account ${account.metadata.name} does not reference that`;
  for (const { secret } of spec.volumes ?? []) {
    if (!secret || listed.has(secret.secretName)) continue;
    throw admissionRejection(attributes, `volume with secret.secretName="${secret.secretName}" ${rule} secret`);
  }
  for (const { container, env = [], envFrom = [] } of allContainers(spec)) {
    for (const { name, valueFrom } of env) {
      const secret = valueFrom?.secretKeyRef?.name;
      if (secret === undefined || listed.has(secret)) continue;
      const at = `${container} with envVar ${name} referencing secret.secretName="${secret}"`;
      throw admissionRejection(attributes, `${at} ${rule} secret`);
    }
    for (const { secretRef } of envFrom) {
      if (secretRef?.name === undefined || listed.has(secretRef.name)) continue;
      const at = `${container} with envFrom referencing secret.secretName="${secretRef.name}"`;
      throw admissionRejection(attributes, `${at} ${rule} secret`);
    }
  }
  const pulling = new Set((account.imagePullSecrets ?? []).map(({ name }) => name));
  for (const [index, { name = '' }] of (spec.imagePullSecrets ?? []).entries()) {
    if (!pulling.has(name))
      throw admissionRejection(attributes, `imagePullSecrets[${index}].name="${name}" ${rule} imagePullSecret`);
  }
}

// The volume by which containers reach the API as their service account: a token, the authority of the API server, and their namespace.

const mountPath = '/var/run/secrets/kubernetes.io/serviceaccount';
const tokenVolumePrefix = 'kube-api-access-';
/** One hour and 7 seconds: Kubernetes recognises its own mounted tokens by this number. */
const expirationSeconds = 3_607;

function tokenVolume(name: string): Volume {
  const namespace = { path: 'namespace', fieldRef: { apiVersion: 'v1', fieldPath: 'metadata.namespace' } };
  return {
    name,
    projected: {
      defaultMode: 0o644,
      sources: [
        { serviceAccountToken: { expirationSeconds, path: 'token' } },
        { configMap: { name: 'kube-root-ca.crt', items: [{ key: 'ca.crt', path: 'ca.crt' }] } },
        { downwardAPI: { items: [namespace] } },
      ],
    },
  };
}

/** Whether the pod gets a token. The setting of the pod replaces that of its account. Default: true. */
function wantsToken({ spec }: Pod, { automountServiceAccountToken: ofAccount = true }: ServiceAccount): boolean {
  return spec.automountServiceAccountToken ?? ofAccount;
}

/** The pod with the volume in each container that mounts nothing else at its path. @param freshName a name that no volume has yet. */
function withTokenVolume(pod: Pod, freshName: string): Pod {
  const { containers, initContainers = [], volumes = [] } = pod.spec;
  const lacks = ({ volumeMounts = [] }: Container): boolean =>
    volumeMounts.every((mount) => mount.mountPath !== mountPath);
  if (![...containers, ...initContainers].some(lacks)) return pod;
  // Each container repeats the name, and validation rejects a longer one only later.
  const present = volumes.find(({ name }) => name.startsWith(tokenVolumePrefix) && name.length <= 253)?.name;
  const mount: VolumeMount = { name: present ?? freshName, readOnly: true, mountPath };
  const mounted = (container: Container): Container =>
    lacks(container) ? { ...container, volumeMounts: [...(container.volumeMounts ?? []), mount] } : container;
  return {
    ...pod,
    spec: {
      ...pod.spec,
      containers: containers.map(mounted),
      ...(initContainers.length > 0 && { initContainers: initContainers.map(mounted) }),
      volumes: present === undefined ? [...volumes, tokenVolume(freshName)] : volumes,
    },
  };
}
