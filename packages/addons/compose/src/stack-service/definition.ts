/**
 * Defines the CustomResourceDefinition of StackService. The TypeScript compiler checks that each object schema has
 * exactly the same fields as the corresponding type.
 */
import { type KubeObject, kernelMaxPids, mountFlagNames } from '@flotilla/api';
import { nameMaxLength } from './names.ts';
import { type StackServiceSpec, type StackServiceStatus, stackServices } from './stack-service.ts';
import type * as types from './stack-service.ts';

type Schema = Readonly<Record<string, unknown>>;

const text = { type: 'string' };
const flag = { type: 'boolean' };
const count = { type: 'integer', minimum: 0, maximum: 2 ** 31 - 1 };
const bytes = { type: 'integer', minimum: 0 };
const portNumber = { type: 'integer', minimum: 1, maximum: 65_535 };
const absolutePath = { type: 'string', pattern: '^/' };
const objectName = { type: 'string', pattern: '^[a-z]([-a-z0-9]*[a-z0-9])?$', maxLength: nameMaxLength };
const retentionId = { type: 'string', pattern: '^[a-z0-9]{1,20}$' };
const alias = { type: 'string', pattern: '^[-\\w.]+$', maxLength: 200 };
const limit = { type: 'integer', minimum: -1 };
const textMap = { type: 'object', additionalProperties: text };
const oneOf = (...values: readonly string[]): Schema => ({ type: 'string', enum: values });
const listOf = (items: Schema): Schema => ({ type: 'array', items });

function objectOf<T>(properties: Readonly<Record<keyof T, Schema>>, ...required: readonly (keyof T)[]): Schema {
  return { type: 'object', properties, ...(required.length > 0 && { required }) };
}

const resources = objectOf<types.Resources>({ cpus: { type: 'number', minimum: 0 }, memoryBytes: bytes });

const owner = objectOf({ uid: count, gid: count }, 'uid', 'gid');

const mount = objectOf<types.Mount>(
  {
    type: oneOf('volume', 'bind', 'tmpfs', 'device'),
    source: text,
    target: absolutePath,
    readOnly: flag,
    noCopy: flag,
    subPath: text,
    followsHost: flag,
    sizeBytes: bytes,
    mode: { ...count, maximum: 0o7777 },
    owner,
    mustExist: flag,
    recursive: oneOf('disabled', 'writable', 'readonly'),
    flags: { ...listOf(oneOf(...mountFlagNames)), maxItems: mountFlagNames.length },
  },
  'type',
  'target',
);

const file = objectOf<types.FileMount>(
  {
    kind: oneOf('Secret', 'ConfigMap'),
    name: text,
    key: text,
    target: absolutePath,
    mode: { ...count, maximum: 0o777 },
    owner,
  },
  'kind',
  'name',
  'key',
  'target',
);

const network = objectOf<types.NetworkAttachment>(
  { name: objectName, aliases: listOf(alias), internal: flag, address: text, ipv6: flag },
  'name',
);

const task = objectOf<types.Task>(
  {
    image: { type: 'string', minLength: 1 },
    pullPolicy: oneOf('Always', 'IfNotPresent', 'Never'),
    pullSecrets: listOf(text),
    entrypoint: listOf(text),
    command: listOf(text),
    environment: textMap,
    unsetVariables: listOf(text),
    workingDir: text,
    user: text,
    groups: listOf(count),
    hostname: text,
    domainName: text,
    labels: textMap,
    tty: flag,
    stdin: flag,
    readOnly: flag,
    privileged: flag,
    noNewPrivileges: flag,
    capAdd: listOf(text),
    capDrop: listOf(text),
    unconfined: listOf(oneOf('seccomp', 'apparmor')),
    hostNamespaces: listOf(oneOf('pid', 'ipc')),
    init: flag,
    keepsNoLog: flag,
    ulimits: listOf(objectOf({ name: text, soft: limit, hard: limit }, 'name', 'soft', 'hard')),
    maxPids: { ...count, minimum: 1, maximum: kernelMaxPids },
    sysctls: textMap,
    postStart: listOf(text),
    preStop: listOf(text),
    stopSignal: text,
    stopGraceSeconds: count,
    drains: flag,
    mounts: listOf(mount),
    files: listOf(file),
    protectedClaims: listOf(text),
    healthcheck: objectOf<types.Healthcheck>({
      test: listOf(text),
      intervalSeconds: count,
      timeoutSeconds: count,
      retries: count,
      startPeriodSeconds: count,
      startIntervalSeconds: count,
    }),
    onUnhealthy: oneOf('report', 'restart'),
    restart: objectOf<types.RestartPolicy>({
      condition: oneOf('any', 'on-failure', 'none'),
      maxAttempts: count,
    }),
    networks: { ...listOf(network), maxItems: 20 },
    networkMode: oneOf('host', 'loopback', 'service'),
    networkService: objectName,
    extraHosts: listOf(objectOf({ name: text, address: text }, 'name', 'address')),
    dns: { ...listOf(text), maxItems: 3 },
    dnsOptions: listOf(text),
    dnsSearch: listOf(text),
    limits: resources,
    reservations: resources,
    placement: objectOf<types.Placement>({
      constraints: listOf(text),
      spread: listOf(text),
      maxReplicasPerNode: { ...count, maximum: 1 },
    }),
    forceUpdate: bytes,
    volumesFrom: listOf(objectOf<types.VolumeSource>({ service: objectName, readOnly: flag }, 'service')),
    retention: objectOf<types.Retention>(
      { containerId: retentionId, volumesId: retentionId, nodes: textMap },
      'containerId',
      'volumesId',
    ),
  },
  'image',
);

const ports = listOf(
  objectOf<types.PublishedPort>(
    {
      target: portNumber,
      published: portNumber,
      protocol: oneOf('TCP', 'UDP', 'SCTP'),
      mode: oneOf('ingress', 'host'),
      hostIP: text,
    },
    'target',
  ),
);

const updatePolicy = objectOf<types.UpdatePolicy>({
  parallelism: count,
  delaySeconds: count,
  order: oneOf('stop-first', 'start-first'),
  monitorSeconds: count,
  maxFailureRatio: { type: 'number', minimum: 0, maximum: 1 },
  failureAction: oneOf('pause', 'continue', 'rollback'),
});

const dependency = objectOf<types.Dependency>(
  { service: objectName, condition: oneOf('started', 'healthy', 'completed'), optional: flag, isWaived: flag },
  'service',
  'condition',
);

const spec = objectOf<StackServiceSpec>(
  {
    task,
    mode: oneOf('replicated', 'global', 'replicated-job', 'global-job'),
    replicas: count,
    stopped: flag,
    maxConcurrent: count,
    ports,
    endpointMode: oneOf('vip', 'dnsrr'),
    replicaName: alias,
    containerName: text,
    dependsOn: listOf(dependency),
    update: updatePolicy,
    rollback: updatePolicy,
    oneOff: objectOf<types.OneOff>({ service: text, attaches: flag, removeAfterSeconds: count }, 'service'),
    source: text,
  },
  'task',
);

const status = objectOf<StackServiceStatus>({
  observedGeneration: bytes,
  acceptedGeneration: bytes,
  phase: text,
  revision: text,
  message: text,
  replicas: objectOf<types.ReplicaCounts>({ desired: count, running: count, ready: count, completed: count }),
  ports,
  update: objectOf<types.UpdateStatus>({ state: text, message: text, startedAt: text, completedAt: text }),
  currentSpec: spec,
  previousSpec: spec,
  hasStarted: flag,
  lacksHealthcheck: flag,
  slotRemovals: { type: 'object', additionalProperties: count },
  imageVolumes: listOf(text),
  inheritedVolumes: listOf(objectOf<types.InheritedVolume>({ target: text, claim: text, readOnly: flag })),
  anonymousVolumes: listOf(
    objectOf<types.AnonymousVolume>({ volumesId: text, slot: text, target: text, claim: text, isNamed: flag }),
  ),
});

const { group, version, kind, plural } = stackServices;
const column = (name: string, type: string, jsonPath: string) => ({ name, type, jsonPath });

export const stackServiceDefinition: KubeObject & { readonly spec: unknown } = {
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: { name: `${plural}.${group}` },
  spec: {
    group,
    scope: 'Namespaced',
    names: { kind, plural, singular: 'stackservice', listKind: `${kind}List` },
    versions: [
      {
        name: version,
        served: true,
        storage: true,
        schema: { openAPIV3Schema: objectOf({ metadata: objectOf({ name: objectName }), spec, status }, 'spec') },
        subresources: { status: {} },
        additionalPrinterColumns: [
          column('Phase', 'string', '.status.phase'),
          column('Ready', 'integer', '.status.replicas.ready'),
          column('Desired', 'integer', '.status.replicas.desired'),
          column('Update', 'string', '.status.update.state'),
          column('Age', 'date', '.metadata.creationTimestamp'),
        ],
      },
    ],
  },
};
