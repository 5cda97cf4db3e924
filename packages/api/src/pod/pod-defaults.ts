/** Defaults of a pod spec (`pkg/apis/core/v1/defaults.go`). */
import type {
  Container,
  DownwardAPIVolumeFile,
  EnvVar,
  HTTPGetAction,
  Lifecycle,
  LifecycleHandler,
  PodSpec,
  PodTemplateSpec,
  Probe,
  ResourceRequirements,
  Volume,
  VolumeProjection,
} from '../object.ts';
import { isHugePages } from '../validation/resource-names.ts';
import { totalRequests } from './total-requests.ts';

/** 0644: readable by all, writable by the owner. */
const fileMode = 420;
const tokenSeconds = 3600;

type Present<T> = { [K in keyof T]?: NonNullable<T[K]> };

/** `defaults` under what is given; `undefined` counts as not given, so that the result has all of both. */
export function withDefaults<T extends object, D extends Present<T>>(defaults: D, given: T): T & D {
  const set = Object.fromEntries(Object.entries(given).filter(([, value]) => value !== undefined));
  // Every key of D is set, by `given` or by `defaults`, and every key of T is as given.
  return { ...defaults, ...set } as T & D;
}

/** An image without a tag, or with the tag `latest`, may change under its name. What is no name at all is refused later. */
function pullPolicy(image: string): 'Always' | 'IfNotPresent' {
  const [name = '', digest] = image.split('@');
  const isName = /^\S+$/u.test(name);
  const tag = /:([^/:]+)$/u.exec(name)?.[1] ?? (digest === undefined && isName ? 'latest' : '');
  return tag === 'latest' ? 'Always' : 'IfNotPresent';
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

/** In a probe, zero means "not set", except for `terminationGracePeriodSeconds`. */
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
  const { fieldRef, resourceFieldRef } = valueFrom;
  return {
    ...variable,
    valueFrom: {
      ...valueFrom,
      ...(fieldRef && { fieldRef: withDefaults({ apiVersion: 'v1' }, fieldRef) }),
      ...(resourceFieldRef && { resourceFieldRef: withDefaults({ divisor: '0' }, resourceFieldRef) }),
    },
  };
}

/** The stop signal is dropped, as in Kubernetes while its gate `ContainerStopSignals` is off. */
function defaultLifecycle({ postStart, preStop }: Lifecycle): Lifecycle {
  return {
    ...(postStart && { postStart: defaultHandler(postStart) }),
    ...(preStop && { preStop: defaultHandler(preStop) }),
  };
}

function defaultContainer(container: Container): Container {
  const { image = '', livenessProbe, readinessProbe, startupProbe, lifecycle, env, ports } = container;
  return {
    ...withDefaults(
      {
        imagePullPolicy: pullPolicy(image),
        resources: {},
        terminationMessagePath: '/dev/termination-log',
        terminationMessagePolicy: 'File',
      },
      container,
    ),
    ...(env && { env: env.map(defaultVariable) }),
    ...(ports && { ports: ports.map((port) => withDefaults({ protocol: 'TCP' }, port)) }),
    ...(livenessProbe && { livenessProbe: defaultProbe(livenessProbe) }),
    ...(readinessProbe && { readinessProbe: defaultProbe(readinessProbe) }),
    ...(startupProbe && { startupProbe: defaultProbe(startupProbe) }),
    ...(lifecycle && { lifecycle: defaultLifecycle(lifecycle) }),
  };
}

function defaultFile(file: DownwardAPIVolumeFile): DownwardAPIVolumeFile {
  return file.fieldRef ? { ...file, fieldRef: withDefaults({ apiVersion: 'v1' }, file.fieldRef) } : file;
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

/** A volume without a source is an empty directory. */
function defaultVolume(volume: Volume): Volume {
  const { name, ...sources } = volume;
  const { configMap, secret, downwardAPI, projected, hostPath, iscsi, rbd, azureDisk, scaleIO, image } = sources;
  const { ephemeral } = sources;
  const claim = ephemeral?.volumeClaimTemplate;
  if (Object.values(sources).every((source) => source === undefined)) return { name, emptyDir: {} };
  return {
    ...volume,
    ...(configMap && { configMap: withDefaults({ defaultMode: fileMode }, configMap) }),
    ...(secret && { secret: withDefaults({ defaultMode: fileMode }, secret) }),
    ...(hostPath && { hostPath: withDefaults({ type: '' }, hostPath) }),
    ...(iscsi && { iscsi: withDefaults({ iscsiInterface: 'default' }, iscsi) }),
    ...(rbd && { rbd: withDefaults({ pool: 'rbd', user: 'admin', keyring: '/etc/ceph/keyring' }, rbd) }),
    ...(azureDisk && {
      azureDisk: withDefaults({ cachingMode: 'ReadWrite', kind: 'Shared', fsType: 'ext4', readOnly: false }, azureDisk),
    }),
    ...(scaleIO && { scaleIO: withDefaults({ storageMode: 'ThinProvisioned', fsType: 'xfs' }, scaleIO) }),
    ...(image && { image: withDefaults({ pullPolicy: pullPolicy(image.reference ?? '') }, image) }),
    ...(claim && {
      ephemeral: {
        volumeClaimTemplate: { ...claim, spec: withDefaults({ volumeMode: 'Filesystem' }, claim.spec) },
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

/** The old name and the new name of one field. */
function defaultAccount(spec: PodSpec): Pick<PodSpec, 'serviceAccount' | 'serviceAccountName'> {
  const account = spec.serviceAccountName ?? spec.serviceAccount;
  return account === undefined ? {} : { serviceAccount: account, serviceAccountName: account };
}

/** Fills in the defaults of a pod's or template's spec. */
export function defaultPodSpec(spec: PodSpec): PodSpec {
  const { containers, initContainers, ephemeralContainers, volumes, terminationGracePeriodSeconds: grace = 0 } = spec;
  return {
    ...withDefaults(
      {
        restartPolicy: 'Always',
        terminationGracePeriodSeconds: 30,
        dnsPolicy: 'ClusterFirst',
        securityContext: {},
        schedulerName: 'default-scheduler',
      },
      spec,
    ),
    ...defaultAccount(spec),
    ...(grace < 0 && { terminationGracePeriodSeconds: 1 }),
    containers: containers.map(defaultContainer),
    ...(initContainers && { initContainers: initContainers.map(defaultContainer) }),
    ...(ephemeralContainers && { ephemeralContainers: ephemeralContainers.map(defaultContainer) }),
    ...(volumes && { volumes: volumes.map(defaultVolume) }),
  };
}

export function defaultPodTemplate(template: PodTemplateSpec): PodTemplateSpec {
  return { ...template, spec: defaultPodSpec(template.spec) };
}

/** A resource with a limit and no request gets a request of the same size. */
function requestsFromLimits(resources: ResourceRequirements | undefined): ResourceRequirements {
  if (!resources?.limits) return resources ?? {};
  return { ...resources, requests: { ...resources.limits, ...resources.requests } };
}

/** On the host's network, each container port is also a host port. */
function withHostPorts({ ports, ...container }: Container): Container {
  return {
    ...container,
    ...(ports && { ports: ports.map((port) => ({ ...port, hostPort: port.hostPort || port.containerPort })) }),
  };
}

const sharedByPod: readonly string[] = ['cpu', 'memory'];

/** A pod with pod-level limits requests the sum of its containers' requests, or else its whole limit. */
function withPodRequests(spec: PodSpec): PodSpec {
  const { limits } = spec.resources ?? {};
  if (!limits || Object.keys(limits).length === 0) return spec;
  const ofContainers = Object.entries(totalRequests(spec)).filter(([name]) => sharedByPod.includes(name));
  const ofPod = Object.entries(limits).filter(([name]) => sharedByPod.includes(name) || isHugePages(name));
  const requests = { ...Object.fromEntries([...ofPod, ...ofContainers]), ...spec.resources?.requests };
  return { ...spec, resources: { ...spec.resources, requests } };
}

/** These defaults are for pods only: in a template, they would look as if the user had set them. */
export function defaultPodOnly(spec: PodSpec): PodSpec {
  const defaulted = (container: Container): Container => {
    const resources = requestsFromLimits(container.resources);
    return { ...(spec.hostNetwork === true ? withHostPorts(container) : container), resources };
  };
  return withPodRequests({
    ...withDefaults({ enableServiceLinks: true }, spec),
    containers: spec.containers.map(defaulted),
    ...(spec.initContainers && { initContainers: spec.initContainers.map(defaulted) }),
  });
}
