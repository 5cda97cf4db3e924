/**
 * A profile is the ordered list of plugins, with their score weights, that schedules the pods with a given
 * `schedulerName`.
 */
import type { Pod } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import type { AnyPlugin } from './plugin.ts';

export interface WeightedPlugin {
  readonly plugin: AnyPlugin;
  /** The factor by which the plugin's score is multiplied. Default: 1. */
  readonly weight?: number;
}

export interface Profile {
  readonly schedulerName: string;
  readonly plugins: readonly Required<WeightedPlugin>[];
}

/**
 * Validates a list of plugins and creates a profile from it.
 * @throws OperatingError `INVALID_PROFILE` if a plugin is listed twice, a weight is not positive, no plugin implements
 *   `bind`, or not exactly one implements `queueSort`
 */
export function createProfile(schedulerName: string, plugins: readonly WeightedPlugin[]): Profile {
  const problems: string[] = [];
  const names = new Set<string>();
  for (const { plugin, weight = 1 } of plugins) {
    if (names.has(plugin.name)) problems.push(`plugin ${plugin.name} is listed twice`);
    if (!(weight > 0)) problems.push(`the weight of ${plugin.name} must be above 0`);
    names.add(plugin.name);
  }
  const sorters = plugins.filter(({ plugin }) => plugin.queueSort).length;
  if (sorters !== 1) problems.push(`exactly one plugin must sort the queue, not ${sorters}`);
  if (!plugins.some(({ plugin }) => plugin.bind)) problems.push('at least one bind plugin is required');
  if (problems.length > 0) {
    throw new OperatingError('INVALID_PROFILE', `profile ${schedulerName}: ${problems.join('; ')}`);
  }
  return { schedulerName, plugins: plugins.map(({ plugin, weight = 1 }) => ({ plugin, weight })) };
}

/** Returns why a preEnqueue plugin keeps a pod out of the queue, if one does. */
export function gateOf(pod: Pod, { plugins }: Profile): string | undefined {
  for (const { plugin } of plugins) {
    const rejection = plugin.preEnqueue?.(pod);
    if (rejection) return rejection.reasons.join(', ');
  }
  return undefined;
}
