/** Defaulting of pod specs, following `pkg/apis/core/v1/defaults.go` in Kubernetes. */
import type {
  Container,
  DownwardAPIVolumeFile,
  EnvVar,
  HTTPGetAction,
  Job,
  Lifecycle,
  LifecycleHandler,
  Pod,
  PodSpec,
  PodTemplateSpec,
  Probe,
  ReplicationController,
  ResourceRequirements,
  Volume,
  VolumeProjection,
} from '../object.ts';
import { withRoundedLists } from '../amounts.ts';
import { defaultClaimSpec, defaultSources } from '../volume/defaults.ts';

/** Default mode of the files in a volume: 0644, which is readable by everyone and writable by the owner. */
const fileMode = 420;
const tokenSeconds = 3600;

type Present<T> = { [K in keyof T]?: NonNullable<T[K]> };

/** Returns `given` with its missing or `undefined` fields filled in from `defaults`. The input is not mutated. */
export function withDefaults<T extends object, D extends Present<T>>(defaults: D, given: T): T & D {
  let completed: object = given;
  for (const key in defaults) {
    if (Reflect.get(given, key) !== undefined) continue;
    if (completed === given) completed = { ...given };
    Reflect.set(completed, key, defaults[key]);
  }
  // The cast is safe because every key of D is now set, from `given` or from `defaults`, and the values in `given` are
  // unchanged.
  return completed as T & D;
}

const pathComponent = /^[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*$/u;
const registryHost = /^(?:[\da-zA-Z][-.\da-zA-Z]*|\[[:\da-fA-F]+\])(?::\d+)?$/u;
const repositoryMaxLength = 255;

/** Whether an image's name, without its tag and digest, is well-formed. */
function isImageName(name: string): boolean {
  const [first = '', ...rest] = name.split('/');
  const hasHost = rest.length > 0 && /[.:A-Z]|^localhost$/u.test(first);
  const path = hasHost ? rest : [...(rest.length === 0 ? ['library'] : []), first, ...rest];
  if (/^[\da-f]{64}$/u.test(name) || path.join('/').length > repositoryMaxLength) return false;
  return (!hasHost || registryHost.test(first)) && path.every((component) => pathComponent.test(component));
}

/**
 * Returns the default pull policy of an image: `Always` if the tag is `latest`, or if there is neither a tag nor a
 * digest, because such an image can change. All other references, including malformed ones, get `IfNotPresent`.
 */
function pullPolicy(image: string): 'Always' | 'IfNotPresent' {
  const [tagged = '', digest] = image.split('@');
  const name = tagged.replace(/:latest$/u, '');
  return (name !== tagged || digest === undefined) && isImageName(name) ? 'Always' : 'IfNotPresent';
}

function defaultHttpGet(action: HTTPGetAction): HTTPGetAction {
  return withDefaults({ path: '/', scheme: 'HTTP' }, { ...action, path: action.path === '' ? undefined : action.path });
}

function defaultProbe(probe: Probe): Probe {
  const { httpGet, grpc } = probe;
  return {
    ...withDefaults({ timeoutSeconds: 1, periodSeconds: 10, successThreshold: 1, failureThreshold: 3 }, nonZero(probe)),
    ...(httpGet && { httpGet: defaultHttpGet(httpGet) }),
    ...(grpc && { grpc: withDefaults({ service: '' }, grpc) }),
  };
}

/**
 * Removes the zero-valued fields of a probe, because zero means "not set" for every field except
 * `terminationGracePeriodSeconds`.
 */
function nonZero(probe: Probe): Probe {
  const isSet = ([key, value]: readonly [string, unknown]): boolean =>
    value !== 0 || key === 'terminationGracePeriodSeconds';
  return Object.fromEntries(Object.entries(probe).filter(isSet));
}

function defaultHandler(handler: LifecycleHandler): LifecycleHandler {
  return handler.httpGet ? { ...handler, httpGet: defaultHttpGet(handler.httpGet) } : handler;
}

function defaultVariable(variable: EnvVar): EnvVar {
  const { valueFrom } = variable;
  if (!valueFrom) return variable;
  const { fieldRef, resourceFieldRef, fileKeyRef } = valueFrom;
  return {
    ...variable,
    valueFrom: {
      ...valueFrom,
      ...(fieldRef && { fieldRef: withDefaults({ apiVersion: 'v1' }, fieldRef) }),
      ...(resourceFieldRef && { resourceFieldRef: withDefaults({ divisor: '0' }, resourceFieldRef) }),
      ...(fileKeyRef && { fileKeyRef: withDefaults({ optional: false }, fileKeyRef) }),
    },
  };
}

function defaultLifecycle(lifecycle: Lifecycle): Lifecycle {
  const { postStart, preStop } = lifecycle;
  return {
    ...lifecycle,
    ...(postStart && { postStart: defaultHandler(postStart) }),
    ...(preStop && { preStop: defaultHandler(preStop) }),
  };
}

function defaultContainer(container: Container): Container {
  const { image = '', livenessProbe, readinessProbe, startupProbe, lifecycle, env, ports } = container;
  return {
    ...withDefaults(
      {
        imagePullPolicy: container.imagePullPolicy ?? pullPolicy(image),
        terminationMessagePath: '/dev/termination-log',
        terminationMessagePolicy: 'File',
      },
      container,
    ),
    resources: withRoundedLists(container.resources ?? {}, 'limits', 'requests'),
    ...(env && { env: env.map(defaultVariable) }),
    ...(ports && { ports: ports.map((port) => withDefaults({ protocol: 'TCP' }, port)) }),
    ...(livenessProbe && { livenessProbe: defaultProbe(livenessProbe) }),
    ...(readinessProbe && { readinessProbe: defaultProbe(readinessProbe) }),
    ...(startupProbe && { startupProbe: defaultProbe(startupProbe) }),
    ...(lifecycle && { lifecycle: defaultLifecycle(lifecycle) }),
  };
}

function defaultFile(file: DownwardAPIVolumeFile): DownwardAPIVolumeFile {
  const { fieldRef, resourceFieldRef } = file;
  return {
    ...file,
    ...(fieldRef && { fieldRef: withDefaults({ apiVersion: 'v1' }, fieldRef) }),
    ...(resourceFieldRef && { resourceFieldRef: withDefaults({ divisor: '0' }, resourceFieldRef) }),
  };
}

function defaultProjection(source: VolumeProjection): VolumeProjection {
  const { serviceAccountToken, downwardAPI } = source;
  return {
    ...source,
    ...(serviceAccountToken && {
      serviceAccountToken: withDefaults({ expirationSeconds: tokenSeconds }, serviceAccountToken),
    }),
    ...(downwardAPI?.items && { downwardAPI: { ...downwardAPI, items: downwardAPI.items.map(defaultFile) } }),
  };
}

/** Applies defaults to a volume. A volume without a source becomes an `emptyDir`. */
function defaultVolume(volume: Volume): Volume {
  const { name, ...sources } = volume;
  const { configMap, secret, downwardAPI, projected, image, ephemeral } = sources;
  const claim = ephemeral?.volumeClaimTemplate;
  if (Object.values(sources).every((source) => source === undefined)) return { name, emptyDir: {} };
  return {
    ...defaultSources(volume),
    ...(configMap && { configMap: withDefaults({ defaultMode: fileMode }, configMap) }),
    ...(secret && { secret: withDefaults({ defaultMode: fileMode }, secret) }),
    ...(image && { image: withDefaults({ pullPolicy: pullPolicy(image.reference ?? '') }, image) }),
    ...(claim && {
      ephemeral: {
        volumeClaimTemplate: { ...claim, spec: defaultClaimSpec(claim.spec) },
      },
    }),
    ...(downwardAPI && {
      downwardAPI: {
        ...withDefaults({ defaultMode: fileMode }, downwardAPI),
        ...(downwardAPI.items && { items: downwardAPI.items.map(defaultFile) }),
      },
    }),
    ...(projected && {
      projected: {
        ...withDefaults({ defaultMode: fileMode }, projected),
        ...(projected.sources && { sources: projected.sources.map(defaultProjection) }),
      },
    }),
  };
}

/** Sets `serviceAccountName` and its deprecated alias `serviceAccount` to the same value. */
function defaultAccount(spec: PodSpec): Pick<PodSpec, 'serviceAccount' | 'serviceAccountName'> {
  const account = spec.serviceAccountName ?? spec.serviceAccount;
  return account === undefined ? {} : { serviceAccount: account, serviceAccountName: account };
}

/** Fills in the defaults of a pod's or template's spec. */
export function defaultPodSpec(spec: PodSpec): PodSpec {
  const { containers, initContainers, ephemeralContainers, volumes, resources } = spec;
  return {
    ...withDefaults(
      {
        restartPolicy: 'Always',
        terminationGracePeriodSeconds: 30,
        dnsPolicy: 'ClusterFirst',
        securityContext: {},
        schedulerName: 'default-scheduler',
      },
      withRoundedLists(spec, 'overhead'),
    ),
    ...defaultAccount(spec),
    ...(resources && { resources: withRoundedLists(resources, 'limits', 'requests') }),
    containers: containers.map(defaultContainer),
    ...(initContainers && { initContainers: initContainers.map(defaultContainer) }),
    ...(ephemeralContainers && { ephemeralContainers: ephemeralContainers.map(defaultContainer) }),
    ...(volumes && { volumes: volumes.map(defaultVolume) }),
  };
}

export function defaultPodTemplate(template: PodTemplateSpec): PodTemplateSpec {
  return { ...template, spec: defaultPodSpec(template.spec) };
}

/** Defaults each missing resource request to the limit of the same resource. */
function requestsFromLimits(resources: ResourceRequirements | undefined): ResourceRequirements {
  if (!resources?.limits) return resources ?? {};
  return { ...resources, requests: { ...resources.limits, ...resources.requests } };
}

/** Defaults each `hostPort` to its `containerPort`, for a container that uses the host network. */
function withHostPorts({ ports, ...container }: Container): Container {
  return {
    ...container,
    ...(ports && { ports: ports.map((port) => ({ ...port, hostPort: port.hostPort || port.containerPort })) }),
  };
}

/**
 * Applies the defaults that pods get but pod templates do not. In a template, these values would look as if the user
 * had set them.
 */
export function defaultPodOnly(spec: PodSpec): PodSpec {
  const defaulted = (container: Container): Container => {
    const resources = requestsFromLimits(container.resources);
    return { ...(spec.hostNetwork === true ? withHostPorts(container) : container), resources };
  };
  const { terminationGracePeriodSeconds: grace = 0 } = spec;
  return {
    ...withDefaults({ enableServiceLinks: true }, spec),
    ...(grace < 0 && { terminationGracePeriodSeconds: 1 }),
    containers: spec.containers.map(defaulted),
    ...(spec.initContainers && { initContainers: spec.initContainers.map(defaulted) }),
  };
}

/**
 * Keeps `status.podIP` and the first entry of `status.podIPs` in sync. If they conflict, `podIP` wins, because the
 * writer is assumed to be an older client that knows only that field.
 */
export function defaultPodStatus(pod: Pod): Pod {
  const { podIP = '', podIPs = [] } = pod.status ?? {};
  const first = podIPs[0]?.ip ?? '';
  if (podIP === first) return pod;
  return { ...pod, status: { ...pod.status, ...(podIP === '' ? { podIP: first } : { podIPs: [{ ip: podIP }] }) } };
}

/**
 * Copies the labels of the pod template to a Job or ReplicationController that has no labels. This also applies to
 * status updates.
 */
export function withTemplateLabels<T extends Job | ReplicationController>(object: T): T {
  const { metadata, spec } = object;
  const labels = spec.template?.metadata?.labels;
  return labels && Object.keys(metadata.labels ?? {}).length === 0
    ? { ...object, metadata: { ...metadata, labels } }
    : object;
}
