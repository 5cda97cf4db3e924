/**
 * This file deploys HelmReleases in the child cluster. A digest of the spec is stored as a label on Helm's own release
 * record, so that a restarted agent does not upgrade unchanged releases. Between upgrades, the agent polls the chart's
 * objects for health and drift without running Helm.
 */
import { gunzipSync, gzipSync } from 'node:zlib';
import { type KubeObject, type Readiness, applyMergePatch, customResourceDefinitions, secrets } from '@flotilla/api';
import { type ApiClient, type ObjectName, createWorkQueue, unlessNotFound } from '@flotilla/api-client';
import { endAfter, isRecord, timeoutSignal, parseExactJson, stringifyExactJson } from '@flotilla/base';
import { flattenLists } from '@flotilla/base/parse-yaml';
import { feedId, shortDigest, toFeed, feedText } from '../kinds/feed.ts';
import { type HelmRelease, type HelmReleaseStatus, helmReleases, textMaxLength } from '../kinds/objects.ts';
import { parseYaml } from '../kinds/yaml.ts';
import {
  applyOver,
  findActiveAutoscaler,
  fingerprintWithoutStatus,
  assessObjectHealth,
  runsOnce,
  typeFinder,
} from './child-objects.ts';
import { isKept } from './descriptions.ts';
import {
  type Credentials,
  type Helm,
  type HelmAccess,
  commonFlags,
  deployFlags,
  isAtomic,
  updateFlags,
  withHelm,
} from './helm.ts';
import { digestLabel, guardRecords, labeledRecords, recordsOf, removeGuard } from './helm-records.ts';
import { type ClaimOwner, findClaimOwners, refuseDeletion } from './owned-claims.ts';
import type { DeployerContext, Driver } from './releases.ts';

const pollMs = { ready: 15_000, failed: 15_000, waiting: 2000 };
/**
 * The field manager for drift corrections. It is Helm's own, so that Helm's next upgrade can remove the fields that a
 * correction wrote.
 */
const fieldManager = 'helm';
/** Maximum size of a decompressed release record. Its Secret holds at most 1 MiB. */
const recordMaxBytes = 64 * 1024 * 1024;

/** The JSON output of `helm status`, `helm install` and `helm upgrade`. */
interface HelmOutput {
  readonly version: number;
  readonly manifest?: string;
  readonly info: Readonly<
    Partial<Record<'status' | 'first_deployed' | 'last_deployed' | 'description' | 'notes', string>>
  >;
}

interface Installed {
  readonly status: HelmReleaseStatus;
  readonly objects: readonly KubeObject[];
  /**
   * The fingerprint of each chart object when it was last applied. An object without a fingerprint is applied at the
   * next poll.
   */
  readonly fingerprints: Map<KubeObject, string>;
}

const nameOf = ({ spec, metadata }: HelmRelease): string => spec.releaseName ?? metadata.name;
const targetOf = (release: HelmRelease): string => `${release.spec.targetNamespace}/${nameOf(release)}`;
const placeInChild = (release: HelmRelease) => ({ namespace: release.spec.targetNamespace, name: nameOf(release) });
const guardOf = (release: HelmRelease) => recordsOf(placeInChild(release));
const contentOf = ({ spec }: HelmRelease): string => shortDigest({ ...spec, chartPullSecret: undefined });
/**
 * Returns the label value that records, on a Helm revision, a digest of the spec that the agent deployed. It includes
 * the revision number because a manual `helm upgrade` inherits the label, and must not be mistaken for the agent's own
 * upgrade.
 */
const labelOf = (release: HelmRelease, revision: number): string => `${contentOf(release)}-${revision}`;

/**
 * Guards a release's records, and then reads them. A release that somebody else has installed is left unguarded, so that
 * its owner can still upgrade it.
 */
async function guardedHistoryOf(context: DeployerContext, release: HelmRelease, signal: AbortSignal) {
  const before = await historyOf(context.child, release, signal);
  if (before.latest && !before.isOurs) return before;
  const isNew = await guardRecords(context, [labeledRecords, guardOf(release)], signal);
  return isNew ? historyOf(context.child, release, signal) : before;
}

/** An overall deadline is needed because Helm's `--timeout` applies to each step separately, and does not cover downloads. */
const withDeadline = ({ spec }: HelmRelease, signal: AbortSignal): AbortSignal =>
  AbortSignal.any([signal, timeoutSignal(300_000 + 5000 * (spec.timeoutSeconds ?? 0))]);

export function helmDriver(context: DeployerContext, access: HelmAccess): Driver<HelmRelease> {
  const { child, clock } = context;
  const findType = typeFinder(child, clock);
  const known = new Map<string, Installed>();
  const using = <T>(release: HelmRelease, signal: AbortSignal, use: (helm: Helm) => Promise<T>) =>
    withHelm(access, withDeadline(release, signal), use);

  const install = async (release: HelmRelease, signal: AbortSignal): Promise<Installed> => {
    const { spec } = release;
    const { latest, isOurs } = await (known.has(targetOf(release))
      ? historyOf(child, release, signal)
      : guardedHistoryOf(context, release, signal));
    const { status = 'uninstalled', version = '0', [digestLabel]: digest } = latest?.labels ?? {};
    const isInstall = status === 'uninstalled';
    if (latest && !isOurs)
      throw new Error(`the Helm release ${targetOf(release)} exists, and was not installed from the parent`);
    if (status === 'deployed' && digest === labelOf(release, Number(version))) {
      const installed = known.get(targetOf(release));
      if (installed?.status.version === Number(version)) return installed;
      return installedFrom(
        await using(release, signal, (helm) =>
          helm.run(['status', nameOf(release), `--namespace=${spec.targetNamespace}`, '--output=json']),
        ),
      );
    }
    if (latest && status.startsWith('pending-')) {
      if (!digest?.endsWith(`-${version}`))
        throw new Error(`a Helm operation that the agent did not start is in progress on ${targetOf(release)}`);
      // Delete the release record that a killed `helm` process left pending, because it blocks every later upgrade.
      await child.resource(secrets).delete(latest, {}, { signal });
      return install(release, signal);
    }
    const credentials = await credentialsOf(context, release, signal);
    const revision = Number(version) + 1;
    return deployOrUndo(context, release, { access, child, credentials, isInstall, revision, signal });
  };

  /** Reapplies one object of a chart if it has drifted, and returns the object's health. */
  const maintain = async (
    release: HelmRelease,
    object: KubeObject,
    { fingerprints }: Installed,
    signal: AbortSignal,
  ): Promise<Readiness> => {
    const type = await findType(object);
    if (!type) return { state: 'waiting', why: 'its kind is not served' };
    const { targetNamespace } = release.spec;
    const metadata = {
      namespace: type.namespaced ? object.metadata.namespace || targetNamespace : null,
      labels: { 'app.kubernetes.io/managed-by': 'Helm' },
      annotations: { 'meta.helm.sh/release-name': nameOf(release), 'meta.helm.sh/release-namespace': targetNamespace },
    };
    const wanted = applyMergePatch(withKeepPolicy(object), { metadata }) as KubeObject;
    const live = await unlessNotFound(child.resource(type).get(wanted.metadata, { signal }));
    if (runsOnce(object)) return live ? assessObjectHealth(live) : { state: 'ready' };
    if (live && fingerprints.get(object) === fingerprintWithoutStatus(live)) return assessObjectHealth(live);
    const applied = await applyOver(child.resource(type), withoutPlaceholders(wanted, live) as KubeObject, live, {
      autoscaler: await findActiveAutoscaler(child, live, signal),
      fieldManager,
      signal,
    });
    fingerprints.set(object, fingerprintWithoutStatus(applied));
    return assessObjectHealth(applied);
  };

  return {
    type: helmReleases,
    queue: createWorkQueue({ clock, backoff: { initialMs: 2000, maxMs: 300_000 } }),
    failedPhase: 'failed',
    targetOf,
    contentOf,
    forget: (target) => known.delete(target),

    async deploy(release, signal) {
      const installed = await install(release, signal);
      known.set(targetOf(release), installed);
      const problems = [];
      for (const object of installed.objects) {
        const health = await maintain(release, object, installed, signal);
        if (health.state !== 'ready')
          problems.push({ state: health.state, reason: `${feedText(toFeed(object))}: ${health.why}` });
      }
      const health = problems.find(({ state }) => state === 'failed') ?? problems[0] ?? ({ state: 'ready' } as const);
      return { status: { ...installed.status, ...health }, requeueAfterMs: pollMs[health.state] };
    },

    async remove(release, signal) {
      const { isOurs } = await historyOf(child, release, signal);
      if (isOurs) {
        const [owner] = await markKeptObjects(context, placeInChild(release), signal);
        if (owner) throw refuseDeletion(owner);
        await using(release, signal, (helm) => helm.run(['uninstall', nameOf(release), ...commonFlags(release.spec)]));
      }
      await removeGuard(child, guardOf(release), signal);
    },
  };
}

const keepPolicy = { metadata: { annotations: { 'helm.sh/resource-policy': 'keep' } } };

/** Adds the annotation that keeps Helm from deleting an object, if the agent never deletes objects of that kind. */
function withKeepPolicy(object: KubeObject): KubeObject {
  return isKept(object) ? (applyMergePatch(object, keepPolicy) as KubeObject) : object;
}

/**
 * Keeps the next run of Helm from deleting a release's claims and other kept objects. An uninstallation reads the
 * resource policy from the manifest in the release's record. An upgrade or a rollback reads it from the live object,
 * from which an earlier run may have removed it.
 * @returns the release's objects that are kept because they own claims
 */
export async function markKeptObjects(
  { child, clock }: Pick<DeployerContext, 'child' | 'clock'>,
  { namespace, name }: ObjectName,
  signal: AbortSignal,
): Promise<readonly ClaimOwner[]> {
  const findType = typeFinder(child, clock);
  const kept = new Map<string, KubeObject>();
  const records = await child.resource(secrets).list({ namespace, labelSelector: `owner=helm,name=${name}`, signal });
  if (records.items.length === 0) return [];
  const all = await findClaimOwners({ child, findType }, undefined, signal);
  const owners = new Map(all.map((owner) => [feedId(owner.feed), owner]));
  // A chart's object may leave its namespace to the release.
  const asOwner = (object: KubeObject): ClaimOwner | undefined =>
    owners.get(feedId(toFeed(object))) ??
    owners.get(feedId({ ...toFeed(object), namespace: object.metadata.namespace || namespace }));
  const mustStay = (object: KubeObject): boolean => isKept(object) || asOwner(object) !== undefined;
  for (const record of records.items) {
    const encoded = record.data?.['release'];
    if (encoded === undefined) continue;
    // Helm stores gzipped JSON in base64, and the Secret adds a second layer of base64.
    const json = gunzipSync(Buffer.from(atob(encoded), 'base64'), { maxOutputLength: recordMaxBytes });
    const stored = parseExactJson(json.toString()) as HelmOutput;
    const objects = objectsIn(stored.manifest ?? '');
    if (!objects.some(mustStay)) continue;
    for (const object of objects.filter(mustStay)) kept.set(feedText(toFeed(object)), object);
    const marked = objects.map((object) => (mustStay(object) ? applyMergePatch(object, keepPolicy) : object));
    const manifest = marked.map((object) => `---\n${stringifyExactJson(object)}\n`).join('');
    const release = btoa(gzipSync(stringifyExactJson({ ...stored, manifest })).toString('base64'));
    if (manifest !== stored.manifest)
      await child.resource(secrets).update({ ...record, data: { ...record.data, release } }, { signal });
  }
  for (const object of kept.values()) {
    const [type, { metadata }] = [await findType(object), object];
    if (!type) continue;
    const at = { name: metadata.name, ...(type.namespaced && { namespace: metadata.namespace || namespace }) };
    await unlessNotFound(
      child
        .resource(type)
        .patch(at, { type: 'application/merge-patch+json', body: keepPolicy }, { fieldManager, signal }),
    );
  }
  return [...kept.values()].flatMap((object) => (isKept(object) ? [] : (asOwner(object) ?? [])));
}

interface DeployChartOptions {
  readonly child: ApiClient;
  readonly credentials: Credentials | undefined;
  /** True to run `helm install`, false to run `helm upgrade`. */
  readonly isInstall: boolean;
  /** The number that Helm will give the new revision. */
  readonly revision: number;
  readonly signal: AbortSignal;
}

type Deployment = DeployChartOptions & { readonly access: HelmAccess };

async function deployOrUndo(
  context: DeployerContext,
  release: HelmRelease,
  deployment: Deployment,
): Promise<Installed> {
  const { access, signal } = deployment;
  await markKeptObjects(context, placeInChild(release), signal);
  try {
    return await withHelm(access, withDeadline(release, signal), (helm) => deployChart(helm, release, deployment));
  } catch (error) {
    if (!isAtomic(release.spec, deployment)) throw error;
    return endAfter(error, [() => undoRevision(context, release, deployment)]);
  }
}

/** Uninstalls or rolls back a failed revision. Helm's own `--atomic` would also delete the claims that it had adopted. */
async function undoRevision(context: DeployerContext, release: HelmRelease, deployment: Deployment): Promise<void> {
  const { access, isInstall, revision, signal } = deployment;
  const { latest, lastGoodVersion } = await historyOf(context.child, release, signal);
  // Helm may have failed before it changed anything.
  if (latest?.labels?.[digestLabel] !== labelOf(release, revision) || latest.labels['status'] !== 'failed') return;
  await markKeptObjects(context, placeInChild(release), signal);
  await withHelm(access, withDeadline(release, signal), async (helm) => {
    const [name, flags] = [nameOf(release), commonFlags(release.spec)];
    if (isInstall) await helm.run(['uninstall', name, ...flags]);
    else if (lastGoodVersion !== undefined)
      await helm.run([
        'rollback',
        name,
        lastGoodVersion,
        ...flags,
        ...updateFlags(release.spec, { isHelm3: await isVersion3(helm) }),
      ]);
  });
}

const isVersion3 = async (helm: Helm): Promise<boolean> => (await helm.run(['version', '--short'])).startsWith('v3.');

/** Runs `helm install` or `helm upgrade`. Helm never updates a chart's CustomResourceDefinitions, so `replaceCRDs` applies them first. */
async function deployChart(
  helm: Helm,
  release: HelmRelease,
  { child, credentials, isInstall, revision, signal }: DeployChartOptions,
): Promise<Installed> {
  const { spec } = release;
  const isHelm3 = await isVersion3(helm);
  const chart = await helm.locate(spec, credentials);
  const definitions = spec.replaceCRDs && !spec.skipCRDs ? objectsAmong(await helm.readDefinitions(chart)) : [];
  for (const definition of definitions)
    await applyOver(child.resource<KubeObject>(customResourceDefinitions), definition, undefined, {
      fieldManager,
      signal,
    });
  const flags = [
    ...commonFlags(spec),
    ...deployFlags(spec, { isInstall, isHelm3 }),
    `--labels=${digestLabel}=${labelOf(release, revision)}`,
    '--values=-',
    '--output=json',
  ];
  const values = Buffer.from(spec.overrides ?? '', 'base64').toString();
  return installedFrom(
    await helm.run([isInstall ? 'install' : 'upgrade', nameOf(release), ...chart, ...flags], values),
  );
}

/**
 * Reads a Helm release's history from the Secrets in which Helm stores its revisions. Returns the metadata of the
 * latest revision, the number of the last one that succeeded, and whether the agent deployed any revision.
 */
async function historyOf(child: ApiClient, release: HelmRelease, signal: AbortSignal) {
  const { items } = await child
    .resource(secrets)
    .list({ namespace: release.spec.targetNamespace, labelSelector: `owner=helm,name=${nameOf(release)}`, signal });
  const records = items
    .map(({ metadata }) => metadata)
    .sort((a, b) => Number(b.labels?.['version']) - Number(a.labels?.['version']));
  const lastGood = records.find(({ labels }) => ['deployed', 'superseded'].includes(labels?.['status'] ?? ''));
  return {
    latest: records[0],
    lastGoodVersion: lastGood?.labels?.['version'],
    isOurs: records.some(({ labels }) => labels?.[digestLabel]),
  };
}

async function credentialsOf(
  { parent, namespace: own }: DeployerContext,
  { spec }: HelmRelease,
  signal: AbortSignal,
): Promise<Credentials | undefined> {
  const { name, namespace = own } = spec.chartPullSecret ?? {};
  if (!name) return undefined;
  const { data } = await parent.resource(secrets).get({ namespace, name }, { signal });
  const decoded = (key: string): string => Buffer.from(data?.[key] ?? '', 'base64').toString();
  return { username: decoded('username'), password: decoded('password') };
}

/**
 * Returns `wanted` without the empty strings that have a value in `live`. Charts leave some fields empty for a
 * controller to fill in, such as a webhook's `caBundle`, and those values must not be reverted as drift.
 */
function withoutPlaceholders(wanted: unknown, live: unknown): unknown {
  if (Array.isArray(wanted) && Array.isArray(live)) return wanted.map((item, i) => withoutPlaceholders(item, live[i]));
  if (!isRecord(wanted) || !isRecord(live)) return wanted;
  const kept = Object.entries(wanted).filter(([key, value]) => value !== '' || !live[key]);
  return Object.fromEntries(kept.map(([key, value]) => [key, withoutPlaceholders(value, live[key])]));
}

const objectsIn = (manifest: string): readonly KubeObject[] => objectsAmong(parseYaml(manifest));

/** Returns the objects of a chart's documents. Lists are flattened, and the nulls that templates leave are removed. */
function objectsAmong(documents: readonly unknown[]): readonly KubeObject[] {
  return documents
    .flatMap(flattenLists)
    .filter((object) => isRecord(object) && isRecord(object['metadata']) && object['metadata']['name'])
    .map((object) => applyMergePatch({}, object) as KubeObject);
}

function installedFrom(output: string): Installed {
  // Text before the JSON is skipped, because Helm prints extra lines when it pulls a chart from a registry.
  const { version, manifest = '', info } = JSON.parse(output.slice(output.search(/^\{/m))) as HelmOutput;
  const text = (name: keyof typeof info): string => info[name]?.slice(0, textMaxLength) ?? '';
  const status = {
    version,
    phase: text('status'),
    firstDeployed: text('first_deployed'),
    lastDeployed: text('last_deployed'),
    description: text('description'),
    notes: text('notes'),
  };
  return { status, objects: objectsIn(manifest), fingerprints: new Map() };
}
