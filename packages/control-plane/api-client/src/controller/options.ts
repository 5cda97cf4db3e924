/** Checks the options of `runController`, and derives from them what both a replica and its manifests need. */
import { type KubeObject, dnsLabelProblems } from '@flotilla/api';
import { OperatingError, findUnknownOptions, isRecord } from '@flotilla/base';
import type { ResourceType } from '../client/client.ts';
import { defaultLeaseNamespace } from '../election/election.ts';
import { namespaceIndex } from '../informer/indexer.ts';
import type { Selectors } from '../transport/transport.ts';
import { findConversionProblems } from '../webhooks/conversion.ts';
import { certificateLifetimeMinMs, defaultWebhookPort } from '../webhooks/names.ts';
import { podEndpointPort } from './endpoints.ts';
import type { ReconcilerOptions } from './reconciler.ts';
import type { ControllerOptions, SetupOptions } from './run-controller.ts';
import { selectedKinds } from './triggers.ts';

/** The options of a controller with `kind` and `reconcile`. */
export type ControllerDefinition<
  T extends KubeObject = KubeObject,
  Watched extends readonly KubeObject[] = readonly KubeObject[],
> = ControllerOptions & ReconcilerOptions<T, Watched>;

export type AnyControllerOptions<T extends KubeObject> = ControllerDefinition<T> | (ControllerOptions & SetupOptions);

/**
 * Checks a controller's options and returns them with their types, for `runController`, `printManifests` and a test
 * cluster's `runOperator`.
 * @throws OperatingError `INVALID_OPTIONS`
 */
export function defineController<T extends KubeObject, Watched extends readonly KubeObject[] = []>(
  options: ControllerDefinition<T, Watched>,
): ControllerDefinition<T, Watched> {
  checkControllerOptions<T>(options);
  return options;
}

export function leaseNamespaceOf(options: Pick<ControllerDefinition, 'leaseNamespace' | 'namespace'>) {
  return options.leaseNamespace || options.namespace || defaultLeaseNamespace;
}

const objectName = /^[a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?$/;
const durations = ['reconcileTimeoutMs', 'cacheSyncTimeoutMs', 'leaseTtlSeconds'] as const;
const electionKeys = ['name', 'leaseNamespace', 'identity', 'replication', 'endsTermOnExpiry'] as const;
const processKeys = ['client', 'eventSource', 'endpoints', 'signal', 'logger', 'clock'] as const;
const commonKeys = [...electionKeys, ...durations, ...processKeys, 'namespace'] as const;
const selectionKeys = ['kind', 'labelSelector', 'fieldSelector', 'filter', 'indexes'] as const;
const functionKeys = ['reconcile', 'finalize', 'validate', 'mutate', 'filter'] as const;
const listKeys = ['owns', 'watches', 'namespaces', 'convert', 'permissions'] as const;
const reconcilerKeys = [...selectionKeys, ...functionKeys, ...listKeys, 'finalizer', 'workers', 'webhooks'] as const;

/** @throws OperatingError `INVALID_OPTIONS`, whose message has a line for each problem */
export function checkControllerOptions<T extends KubeObject>(options: AnyControllerOptions<T>): void {
  if (!isRecord(options)) return rejectProblems(['options: expected an object']);
  const { name, endpoints, replication } = options;
  rejectProblems([
    ...unless(
      typeof name === 'string' && objectName.test(name),
      `the name of a controller must consist of lower-case letters, digits, '-' and '.', but it is "${name}"`,
    ),
    ...durations.flatMap((key) => findNonPositive(key, options[key])),
    ...(endpoints === false ? [] : findUnknownOptions(endpoints, ['host', 'port'], 'endpoints')),
    ...findUnknownOptions(replication, ['isSoleReplica', 'otherApiServers', 'storeMember'], 'replication'),
    ...(hasSetup(options)
      ? findUnknownOptions<SetupOptions & Partial<ControllerDefinition>>(options, [...commonKeys, 'setup'])
      : findReconcilerProblems(options)),
  ]);
}

export function hasSetup<T extends KubeObject>(
  options: AnyControllerOptions<T>,
): options is ControllerOptions & SetupOptions {
  return 'setup' in options;
}

/** @throws OperatingError `INVALID_OPTIONS` if there is a problem */
export function rejectProblems(problems: readonly string[]): void {
  if (problems.length > 0) throw new OperatingError('INVALID_OPTIONS', problems.join('\n'));
}

export const unless = (holds: boolean, problem: string): readonly string[] => (holds ? [] : [problem]);

function findNonPositive(key: string, value: unknown): readonly string[] {
  const isValid = value === undefined || (typeof value === 'number' && value > 0);
  return unless(isValid, `${key} must be a positive number, but it is ${JSON.stringify(value)}`);
}

function findReconcilerProblems<T extends KubeObject>(options: ControllerDefinition<T>): readonly string[] {
  const isSet = (key: keyof typeof options): boolean => options[key] !== undefined;
  const malformed = [
    ...findUnknownOptions(options, [...new Set([...commonKeys, ...reconcilerKeys])]),
    ...findKindProblem(options.kind, 'kind'),
    ...unless(isSet('reconcile'), 'set "kind" and "reconcile", or "setup"'),
    ...functionKeys.flatMap((key) =>
      unless(!isSet(key) || typeof options[key] === 'function', `${key}: expected a function`),
    ),
    ...listKeys.flatMap((key) => unless(!isSet(key) || Array.isArray(options[key]), `${key}: expected an array`)),
  ];
  if (malformed.length > 0) return malformed;
  const { kind, finalizer, convert } = options;
  const entryProblems = findEntryProblems(options);
  return [
    ...(entryProblems.length > 0 ? entryProblems : findIndexProblems(options)),
    ...findNonPositive('workers', options.workers),
    ...unless(
      isSet('finalize') ? finalizer?.includes('/') === true : finalizer === undefined,
      'set both "finalize" and a "finalizer" such as example.com/cleanup, or neither',
    ),
    ...findSelectorProblems(options, ''),
    ...findNamespaceProblems(options),
    ...findWebhookProblems(options),
    ...findPortProblem(options),
    ...(convert ? findConversionProblems(kind, convert) : []),
  ];
}

function findKindProblem(kind: ResourceType | undefined, path: string): readonly string[] {
  return unless(typeof kind?.plural === 'string', `${path}: expected a kind, such as deployments of flotilla/client`);
}

function findSelectorProblems(selectors: Selectors | undefined, prefix: string): readonly string[] {
  return (['labelSelector', 'fieldSelector'] as const).flatMap((key) =>
    unless(typeof (selectors?.[key] ?? '') === 'string', `${prefix}${key}: expected a string such as 'key=value'`),
  );
}

function findEntryProblems<T extends KubeObject>(options: ControllerDefinition<T>): readonly string[] {
  const { owns = [], watches = [], permissions = [] } = options;
  return [
    ...owns.flatMap((owned, i) => {
      if (!isRecord(owned) || 'plural' in owned) return findKindProblem(owned as ResourceType, `owns[${i}]`);
      return [
        ...findUnknownOptions(owned, selectionKeys, `owns[${i}]`),
        ...findKindProblem(owned.kind, `owns[${i}]`),
        ...findSelectorProblems(owned, `owns[${i}].`),
      ];
    }),
    ...watches.flatMap((watch, i) => [
      ...findUnknownOptions(watch, [...selectionKeys, 'affected'], `watches[${i}]`),
      ...findKindProblem(watch?.kind, `watches[${i}].kind`),
      ...findSelectorProblems(watch, `watches[${i}].`),
      ...unless(typeof watch?.affected === 'function', `watches[${i}].affected: expected a function`),
    ]),
    ...permissions.flatMap((permission, i) => [
      ...findUnknownOptions(permission, ['kind', 'subresource', 'verbs'], `permissions[${i}]`),
      ...findKindProblem(permission?.kind, `permissions[${i}].kind`),
      ...unless(Array.isArray(permission?.verbs), `permissions[${i}].verbs: expected an array such as ['get']`),
    ]),
  ];
}

function findIndexProblems<T extends KubeObject>(options: ControllerDefinition<T>): readonly string[] {
  const defined = new Map<string, unknown>();
  return selectedKinds(options).flatMap(({ kind, indexes = {} }) =>
    Object.entries(indexes).flatMap(([name, index]) => {
      const id = `${kind.group}/${kind.plural}/${name}`;
      const isTaken = name === namespaceIndex || (defined.get(id) ?? index) !== index;
      defined.set(id, index);
      return [
        ...unless(typeof index === 'function', `indexes.${name}: expected a function`),
        ...unless(!isTaken, `indexes.${name}: ${kind.plural} already have an index of that name`),
      ];
    }),
  );
}

function findNamespaceProblems(options: Pick<ControllerDefinition, 'leaseNamespace' | 'namespace' | 'namespaces'>) {
  const { leaseNamespace, namespace, namespaces } = options;
  if (namespace !== undefined && typeof namespace !== 'string')
    return ['namespace: expected one name; for a list, use "namespaces"'];
  if (namespaces === undefined) return [];
  return [
    ...unless(namespace === undefined, 'set "namespace" or "namespaces", but not both'),
    ...unless(namespaces.length > 0, 'namespaces: the list is empty; to watch all namespaces, leave the option out'),
    ...unless(
      Boolean(leaseNamespace),
      'namespaces: also set "leaseNamespace", so that old and new replicas share one Lease when the list changes',
    ),
    ...namespaces.flatMap((name) =>
      unless(
        typeof name === 'string' && dnsLabelProblems(name).length === 0,
        `namespaces: ${JSON.stringify(name)} is not the name of a namespace`,
      ),
    ),
  ];
}

function findWebhookProblems({ webhooks }: Pick<ControllerDefinition, 'webhooks'>): readonly string[] {
  const { failurePolicy = 'Fail', certificateLifetimeMs = certificateLifetimeMinMs } = webhooks ?? {};
  return [
    ...findUnknownOptions(webhooks, ['host', 'port', 'failurePolicy', 'certificateLifetimeMs', 'onReady'], 'webhooks'),
    ...unless(['Fail', 'Ignore'].includes(failurePolicy), "webhooks.failurePolicy: expected 'Fail' or 'Ignore'"),
    ...unless(
      Number.isFinite(certificateLifetimeMs) && certificateLifetimeMs >= certificateLifetimeMinMs,
      `webhooks.certificateLifetimeMs: expected at least ${certificateLifetimeMinMs}`,
    ),
  ];
}

/** Compares the ports that a pod would use, so that the collision shows before the operator is deployed. */
function findPortProblem<T extends KubeObject>(options: ControllerDefinition<T>): readonly string[] {
  const { endpoints, webhooks } = options;
  if (endpoints === false || !(options.validate ?? options.mutate ?? options.convert)) return [];
  const port = webhooks?.port ?? defaultWebhookPort;
  return unless(
    port === 0 || port !== (endpoints?.port ?? podEndpointPort),
    `webhooks.port and endpoints.port are both ${port}: set one of them to another port`,
  );
}
