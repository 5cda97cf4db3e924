/**
 * This file has the pure functions that sort Localizations and Globalizations and apply their overrides to a template.
 */
import {
  ApiError,
  type KubeObject,
  applyJsonPatch,
  applyMergePatch,
  deepEqual,
  isReason,
  matchesLabels,
  parseJson,
  compileLabelSelector,
} from '@flotilla/api';
import { type JsonObject, isRecord, errorMessageOf, stringifyExactJson } from '@flotilla/base';
import { formatYaml } from '@flotilla/base/format-yaml';
import { toFeed, isChart } from '../kinds/feed.ts';
import { type HelmChart, type Override, type OverrideSet, byAge } from '../kinds/objects.ts';
import { parseYaml } from '../kinds/yaml.ts';
import type { Site } from './schedule.ts';

/**
 * Returns the override sets that select the cluster, in the order in which they are applied: Globalizations before
 * Localizations, then by ascending priority, and then oldest first.
 */
export function inOverrideOrder(sets: readonly OverrideSet[], { labels }: Site): readonly OverrideSet[] {
  const level = ({ metadata }: OverrideSet): number => (metadata.namespace ? 1 : 0);
  return sets
    .filter(({ spec }) => matchesLabels(compileLabelSelector(spec.clusterAffinity ?? {}), labels))
    .sort((a, b) => level(a) - level(b) || a.spec.priority - b.spec.priority || byAge(a, b));
}

export interface Overridden {
  readonly object: KubeObject;
  /** The Helm values, if the object is a HelmChart. */
  readonly values: unknown;
}

export interface OverrideFailure {
  readonly set: OverrideSet;
  readonly message: string;
  /**
   * True if only a `remove` operation was skipped, because its path is missing. After any other failure, the result
   * must not be deployed.
   */
  readonly isSkipped: boolean;
}

export function applyOverrides(
  template: KubeObject,
  sets: readonly OverrideSet[],
): Overridden & { readonly failures: readonly OverrideFailure[] } {
  let result: Overridden = { object: template, values: {} };
  const failures: OverrideFailure[] = [];
  for (const set of sets) {
    for (const [i, override] of (set.spec.overrides ?? []).entries()) {
      const title = `${set.kind} ${set.metadata.name}, override ${override.name ?? i}`;
      const onSkipped: OnSkipped = (reason) => failures.push({ set, message: `${title}: ${reason}`, isSkipped: true });
      try {
        result = applyOverride(result, override, onSkipped);
      } catch (error) {
        failures.push({ set, message: `${title}: ${reasonOf(error)}`, isSkipped: false });
      }
    }
  }
  return { ...result, failures };
}

/** A longer patch must apply as a whole, because each `remove` is tried after all earlier operations. */
const lenientOperationsMax = 100;

type OnSkipped = (reason: string) => void;

const reasonOf = (error: unknown): string =>
  (error instanceof ApiError && error.status.details?.causes?.[0]?.message) || errorMessageOf(error);

/** Applies a JSON patch without those `remove` operations whose path is missing. All other operations must apply. */
function applyOperations(target: unknown, patch: unknown, onSkipped: OnSkipped): unknown {
  if (!Array.isArray(patch) || patch.length > lenientOperationsMax) return applyJsonPatch(target, patch);
  const kept: unknown[] = [];
  const skipped: string[] = [];
  for (const operation of patch as readonly unknown[]) {
    try {
      if (isRecord(operation) && operation['op'] === 'remove') applyJsonPatch(target, [...kept, operation]);
      kept.push(operation);
    } catch (error) {
      if (!isReason(error, 'Invalid')) throw error;
      skipped.push(reasonOf(error));
    }
  }
  // If an earlier operation has caused one of these failures, it fails again here.
  const patched = applyJsonPatch(target, kept);
  for (const reason of skipped) onSkipped(reason);
  return patched;
}

function applyOverride({ object, values }: Overridden, override: Override, onSkipped: OnSkipped): Overridden {
  const [patch] = parseYaml(override.value);
  if (patch === undefined || patch === null) return { object, values };
  const isJsonPatch = override.type.endsWith('JSONPatch');
  if (!isJsonPatch && !isRecord(patch)) throw new Error('the value must be a mapping');
  if (override.type === 'Helm' && !override.overrideChart) return { object, values: mergeValues(values, patch) };
  const change = (target: unknown): unknown =>
    isJsonPatch ? applyOperations(target, patch, onSkipped) : applyMergePatch(target, patch);
  const next = (override.fieldPath ? changeField(object, override, change) : change(object)) as KubeObject;
  if (!isRecord(next) || !isRecord(next.metadata) || !deepEqual(toFeed(next), toFeed(object)))
    throw new Error('apiVersion, kind, namespace and name cannot be overridden');
  if (isChart(toFeed(object)) && !deepEqual(credentialUse(next), credentialUse(object)))
    throw new Error('neither a chartPullSecret nor the repo that it is sent to can be overridden');
  return { object: next, values };
}

function credentialUse(chart: KubeObject): unknown {
  const { chartPullSecret, repo } = (chart as HelmChart).spec;
  return chartPullSecret?.name && { chartPullSecret, repo };
}

/**
 * Recursively merges `more` into Helm values. Unlike a merge patch, it keeps null values, because null makes Helm
 * remove one of the chart's defaults.
 */
function mergeValues(values: unknown, more: unknown): unknown {
  if (!isRecord(values) || !isRecord(more)) return more;
  return {
    ...values,
    ...Object.fromEntries(Object.entries(more).map(([key, value]) => [key, mergeValues(values[key], value)])),
  };
}

/**
 * Returns a copy of the object in which `change` has been applied to the JSON or YAML document in the string field at
 * `fieldPath`.
 */
function changeField(
  object: KubeObject,
  { fieldPath: path = '', fieldFormat }: Override,
  change: (value: unknown) => unknown,
): unknown {
  const steps = path
    .split('/')
    .slice(1)
    .map((step) => step.replaceAll('~1', '/').replaceAll('~0', '~'));
  const text = steps.reduce<unknown>((value, step) => (value as JsonObject | undefined)?.[step], object);
  if (typeof text !== 'string') throw new Error(`${path} is not a string`);
  const documents = fieldFormat === 'JSON' ? [parseJson(text)] : parseYaml(text);
  if (documents.length > 1) throw new Error(`${path} has more than one YAML document`);
  const changed = change(documents[0]);
  const value = fieldFormat === 'JSON' ? stringifyExactJson(changed) : formatYaml(changed);
  return applyJsonPatch(object, [{ op: 'replace', path, value }]);
}
