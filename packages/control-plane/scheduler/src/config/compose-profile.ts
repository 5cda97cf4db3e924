/**
 * Builds a scheduling profile from its configuration. `multiPoint` enables a plugin at all of its extension points, and
 * starts from Kubernetes' default plugin list. As in Kubernetes, the settings for individual extension points then
 * disable or enable plugins there.
 */
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { OperatingError, importModule, errorMessageOf } from '@flotilla/base';
import { type Problem, pathText } from '@flotilla/base/schema';
import type { AnyPlugin, PluginContext } from '../framework/plugin.ts';
import { type Profile, type WeightedPlugin, createProfile } from '../framework/profile.ts';
import { type ExtensionPoint, type PluginSet, type ProfileConfiguration, extensionPoints } from './configuration.ts';
import { pluginTable } from './plugin-table.ts';

type MakePlugin = (context: PluginContext) => AnyPlugin;

/**
 * Describes one of a profile's plugins before the plugin is instantiated: its factory, its score weight, and the
 * extension points at which it is disabled.
 */
interface PlannedPlugin {
  readonly make: MakePlugin;
  readonly weight: number;
  readonly without: readonly ExtensionPoint[];
}

export interface ProfilePlan {
  readonly schedulerName: string;
  readonly plugins: readonly PlannedPlugin[];
}

/** Maps each preparatory extension point to the extension point for which it computes state. */
const preparedBy: Partial<Record<ExtensionPoint, ExtensionPoint>> = { preFilter: 'filter', preScore: 'score' };

/**
 * Resolves the plugins of a profile. It validates the arguments of every plugin, and imports the custom plugins that
 * are given as file paths.
 * @throws OperatingError `INVALID_OPTIONS`, listing every problem
 */
export async function planProfile(profile: ProfileConfiguration, directory: string): Promise<ProfilePlan> {
  const { plugins: sets, pluginConfig, schedulerName } = profile;
  const problems: Problem[] = [];
  const standard = pluginTable.map(({ name, weight }) => ({ name, weight }));
  const everywhere = merged(standard, sets.multiPoint);
  const atPoints = extensionPoints.flatMap((point) => sets[point].enabled);
  const names = new Set([...everywhere, ...atPoints].map(({ name }) => name));

  const plugins: PlannedPlugin[] = [];
  for (const name of names) {
    const ofAllPoints = everywhere.some((one) => one.name === name);
    const isOff = (point: ExtensionPoint): boolean => {
      if (sets[point].enabled.some((one) => one.name === name)) return false;
      if (isDisabled(sets[point], name)) return true;
      // A plugin that is enabled only for `filter` or `score` also runs at `preFilter` or `preScore`, because it needs
      // the state that is computed there.
      const prepared = preparedBy[point];
      return !ofAllPoints && (prepared === undefined || isOff(prepared));
    };
    const without = extensionPoints.filter(isOff);
    for (const [first, then] of Object.entries(preparedBy)) {
      if (!without.includes(first as ExtensionPoint) || without.includes(then)) continue;
      problems.push({
        path: ['plugins', first],
        message: `of ${name} is disabled, but its ${then} needs it: disable both`,
      });
    }
    const weight = [...sets.score.enabled, ...everywhere].find((one) => one.name === name)?.weight ?? 1;
    const args = pluginConfig.find((one) => one.name === name)?.args;
    const make = await makerOf(name, args, { directory, problems });
    if (make) plugins.push({ make, weight: weight === 0 ? 1 : weight, without });
  }
  for (const [i, { name }] of pluginConfig.entries()) {
    if (!names.has(name)) problems.push({ path: ['pluginConfig', i], message: `is for ${name}, which is not enabled` });
    if (pluginConfig.findIndex((one) => one.name === name) < i) {
      problems.push({ path: ['pluginConfig', i], message: `is a duplicate entry for ${name}` });
    }
  }
  if (problems.length > 0) {
    const texts = problems.map(({ path, message }) => `${pathText(path)} ${message}`);
    throw new OperatingError('INVALID_OPTIONS', `profile ${schedulerName}: ${texts.join('; ')}`);
  }
  return { schedulerName, plugins };
}

const isDisabled = ({ disabled }: PluginSet, name: string): boolean =>
  disabled.some((one) => one.name === name || one.name === '*');

/**
 * Applies a plugin set's `disabled` and `enabled` lists to the default plugins. A default plugin that is also in
 * `enabled` keeps its position and gets the new weight.
 */
function merged(
  standard: readonly { readonly name: string; readonly weight: number | undefined }[],
  set: PluginSet,
): readonly { readonly name: string; readonly weight: number | undefined }[] {
  const kept = standard
    .filter(({ name }) => !isDisabled(set, name))
    .map((plugin) => set.enabled.find(({ name }) => name === plugin.name) ?? plugin);
  return [...kept, ...set.enabled.filter(({ name }) => !kept.some((plugin) => plugin.name === name))];
}

interface Dependencies {
  readonly directory: string;
  readonly problems: Problem[];
}

async function makerOf(
  name: string,
  args: unknown,
  { directory, problems }: Dependencies,
): Promise<MakePlugin | undefined> {
  const path = ['pluginConfig', name];
  const entry = pluginTable.find((one) => one.name === name);
  if (entry) return entry.factory(args, path, (at, message) => problems.push({ path: at, message }));
  if (!/\.[cm]?js$/u.test(name)) {
    problems.push({
      path: ['plugins'],
      message: `has no plugin ${name}; refer to a custom plugin by its path, such as ./x.js`,
    });
    return undefined;
  }
  try {
    const module = (await importModule(pathToFileURL(resolve(directory, name)).href)) as Record<string, unknown>;
    const { createPlugin } = module;
    if (typeof createPlugin === 'function') return (context) => createPlugin(context, args) as AnyPlugin;
    problems.push({ path, message: 'must export a function createPlugin(context, args)' });
  } catch (error) {
    problems.push({ path, message: errorMessageOf(error) });
  }
  return undefined;
}

/**
 * Instantiates a profile's plugins for one leadership term.
 * @throws OperatingError `INVALID_PROFILE` if the plugins do not form a valid profile
 */
export function composeProfile({ schedulerName, plugins }: ProfilePlan, context: PluginContext): Profile {
  return createProfile(
    schedulerName,
    plugins.map(({ make, weight, without }): WeightedPlugin => {
      const plugin = make(context);
      if (without.length === 0) return { plugin, weight };
      return { plugin: { ...plugin, ...Object.fromEntries(without.map((point) => [point, undefined])) }, weight };
    }),
  );
}
