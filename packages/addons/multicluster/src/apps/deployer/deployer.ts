/**
 * This file runs the deployer, which applies the parent's releases in a child cluster. It deletes deployed objects only
 * when the parent explicitly requests it, and never just because the parent is unreachable or a release has
 * disappeared.
 */
import { once } from 'node:events';
import { apiVersionOf, secrets, validatingAdmissionPolicies } from '@flotilla/api';
import { type ApiClient, discoverResources, nameKey, nameOfKey, unlessNotFound } from '@flotilla/api-client';
import { createTaskGroup, errorMessageOf, systemClock } from '@flotilla/base';
import { toFeed, feedText } from '../kinds/feed.ts';
import { typeFinder } from './child-objects.ts';
import { descriptionDriver, isRemovable, managedLabel } from './descriptions.ts';
import { digestLabel, guardRecords, labeledRecords, recordsOf, removeGuard } from './helm-records.ts';
import { helmDriver, markKeptObjects } from './helm-releases.ts';
import { type HelmAccess, withHelm } from './helm.ts';
import { rejectOwnerOfClaims } from './owned-claims.ts';
import { type DeployerContext, followReleases } from './releases.ts';

export interface DeployerOptions extends Omit<DeployerContext, 'group'>, HelmAccess {
  readonly signal: AbortSignal;
}

/** Deploys the parent's Descriptions and HelmReleases in the child cluster until the signal is aborted. */
export async function runDeployer(options: DeployerOptions): Promise<void> {
  const { signal } = options;
  const context = { ...options, group: createTaskGroup() };
  try {
    // Guard before the first chart arrives, so that no tenant can prepare a record for it. Each chart tries again.
    context.group.run('guard of Helm records', async (ended) => {
      await guardRecords(context, [labeledRecords], ended).catch((error: unknown) => {
        if (!ended.aborted) options.logger.warn("failed to guard Helm's records", { reason: errorMessageOf(error) });
      });
    });
    followReleases(context, descriptionDriver(context));
    followReleases(context, helmDriver(context, options));
    if (!signal.aborted) await Promise.race([context.group.stopped, once(signal, 'abort')]);
  } finally {
    await context.group.close();
  }
}

/**
 * Deletes the objects and uninstalls the Helm releases that an agent has created, without contacting the parent. Stop
 * the agent first.
 * @returns a human-readable line for each removed item
 * @throws Error if an object owns a PersistentVolumeClaim
 */
export async function removeDeployedWork(
  options: HelmAccess & { readonly child: ApiClient; readonly signal: AbortSignal },
): Promise<string[]> {
  const { child, signal } = options;
  const removed: string[] = [];
  const findType = typeFinder(child, systemClock);
  for (const type of (await discoverResources(child, { signal })).resources) {
    if (!type.verbs.includes('list') || !type.verbs.includes('delete')) continue;
    const { items } = await child.resource(type).list({ labelSelector: managedLabel, signal });
    for (const object of items
      .map((item) => ({ ...item, apiVersion: apiVersionOf(type), kind: type.kind }))
      .filter(isRemovable)) {
      await rejectOwnerOfClaims({ child, findType }, object, signal);
      await unlessNotFound(
        child.resource(type).delete(object.metadata, { propagationPolicy: 'Background' }, { signal }),
      );
      removed.push(feedText(toFeed(object)));
    }
  }
  const records = await child.resource(secrets).list({ labelSelector: `owner=helm,name,${digestLabel}`, signal });
  for (const key of new Set(
    records.items.map(({ metadata: { namespace, labels } }) => nameKey({ namespace, name: labels?.['name'] ?? '' })),
  )) {
    const { namespace, name } = nameOfKey(key);
    // The agent guards each release that it deploys, so the label of an unguarded release is forged.
    const guard = recordsOf({ namespace, name });
    if (!(await unlessNotFound(child.resource(validatingAdmissionPolicies).get({ name: guard.name }, { signal }))))
      continue;
    await markKeptObjects({ child, clock: systemClock }, { namespace, name }, signal);
    await withHelm(options, signal, (helm) => helm.run(['uninstall', name, `--namespace=${namespace}`]));
    await removeGuard(child, guard, signal);
    removed.push(`Helm release ${key}`);
  }
  await removeGuard(child, labeledRecords, signal);
  return removed;
}
