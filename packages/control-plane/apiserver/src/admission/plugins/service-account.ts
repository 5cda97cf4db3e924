/**
 * The ServiceAccount admission plugin assigns the ServiceAccount `default` to a pod that names none, and mounts the
 * account's token. It rejects a pod whose ServiceAccount does not exist.
 */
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
import { type Clock, type Randomness, poll } from '@flotilla/base';
import {
  type AdmissionAttributes,
  type AdmissionPlugin,
  type ClusterReader,
  isCreation,
  admissionRejection,
} from '../plugin.ts';

const enforcesSecrets = 'kubernetes.io/enforce-mountable-secrets';
/** The annotation values that mean true, as in Go's `strconv.ParseBool`. */
const spellingsOfTrue = new Set(['1', 't', 'T', 'true', 'True', 'TRUE']);

export interface AccountDependencies {
  readonly clock: Clock;
  readonly randomness: Randomness;
  /** True if this API server issues ServiceAccount tokens. */
  readonly givesTokens: boolean;
}

export function serviceAccount({ clock, randomness, givesTokens }: AccountDependencies): AdmissionPlugin {
  return {
    name: 'ServiceAccount',
    resources: ['pods'],
    async mutate(attributes, cluster) {
      const pod = attributes.object as Pod;
      // Mirror pods are skipped because they represent static pods, which have no ServiceAccount.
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
        // Pass only the name as metadata, because `namedObjects` returns nothing for a pod that is marked as a mirror
        // pod.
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
      // When ephemeral containers are added, only they are checked. The rest of the pod was checked when it was
      // created.
      const { ephemeralContainers = [] } = pod.spec;
      checkSecrets(attributes, addsContainers ? { containers: [], ephemeralContainers } : pod.spec, account);
    },
  };
}

/** The controller creates the ServiceAccount `default` shortly after its namespace, so its lookup is repeated. */
const defaultAccountWait = { interval: 100, timeoutMs: 900 };

/**
 * Looks up a pod's ServiceAccount, and rejects the request if it does not exist. For the name `default`, returns
 * undefined instead if the cluster has no default ServiceAccounts at all, for example because it runs no controllers.
 */
async function accountOf(
  attributes: AdmissionAttributes,
  cluster: ClusterReader,
  { name, clock }: { readonly name: string; readonly clock: Clock },
): Promise<ServiceAccount | undefined> {
  const { namespace } = attributes;
  const find = () => cluster.get(serviceAccounts, name, namespace);
  let account = await find();
  if (!account && name === 'default') {
    if (!(await cluster.get(serviceAccounts, name, 'kube-system'))) return undefined;
    account = await poll(find, { clock, ...defaultAccountWait });
  }
  if (account) return account;
  throw admissionRejection(
    attributes,
    `error looking up service account ${namespace}/${name}: serviceaccount ${JSON.stringify(name)} not found`,
  );
}

type Variables = Pick<Container, 'env' | 'envFrom'>;

/**
 * Returns the environment settings of all init, regular and ephemeral containers, each with the label that names the
 * container in an error message.
 */
function allContainers(spec: Pod['spec']): readonly (Variables & { readonly container: string })[] {
  const named = (sort: string, list: readonly (Variables & { readonly name: string })[] = []) =>
    list.map(({ name, env, envFrom }) => ({ container: `${sort} ${name}`, env, envFrom }));
  return [
    ...named('init container', spec.initContainers),
    ...named('container', spec.containers),
    ...named('ephemeral container', spec.ephemeralContainers),
  ];
}

/**
 * Rejects a pod that references a Secret that its ServiceAccount does not list. Called for accounts that enforce
 * mountable secrets.
 */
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

// The mount path of the volume that lets containers call the API as their ServiceAccount. The volume contains a token,
// the API server's CA certificate, and the namespace.

const mountPath = '/var/run/secrets/kubernetes.io/serviceaccount';
const tokenVolumePrefix = 'kube-api-access-';
/**
 * The lifetime of a mounted token: one hour and 7 seconds. Kubernetes recognizes automatically mounted tokens by this
 * exact value.
 */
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

/**
 * Returns true if a token should be mounted into the pod. The pod's setting overrides the setting of its
 * ServiceAccount. Default: true.
 */
function wantsToken({ spec }: Pod, { automountServiceAccountToken: ofAccount = true }: ServiceAccount): boolean {
  return spec.automountServiceAccountToken ?? ofAccount;
}

/**
 * Returns the pod with the token volume mounted in each container that has no other mount at the token path.
 * @param freshName an unused volume name, for the case that the pod has no token volume yet.
 */
function withTokenVolume(pod: Pod, freshName: string): Pod {
  const { containers, initContainers = [], volumes = [] } = pod.spec;
  const lacks = ({ volumeMounts = [] }: Container): boolean =>
    volumeMounts.every((mount) => mount.mountPath !== mountPath);
  if (![...containers, ...initContainers].some(lacks)) return pod;
  // Reuse an existing token volume unless its name is too long. The name is copied into every container before
  // validation runs, so a huge name would inflate the pod.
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
