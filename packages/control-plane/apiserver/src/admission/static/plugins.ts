/** Runs the webhook and policy plugins on static manifests, in addition to the objects of the API. */
import {
  type Kind,
  type KubeObject,
  invalidField,
  invalidObject,
  mutatingAdmissionPolicies,
  mutatingAdmissionPolicyBindings,
  mutatingWebhookConfigurations,
  validatingAdmissionPolicies,
  validatingAdmissionPolicyBindings,
  validatingWebhookConfigurations,
} from '@flotilla/api';
import type { AdmissionPlugin, ClusterReader } from '../plugin.ts';
import { type StaticManifests, staticSuffix } from './manifests.ts';

/** The kinds that configure each plugin that can have static manifests. */
export const staticKinds = new Map<string, readonly Kind[]>([
  ['MutatingAdmissionPolicy', [mutatingAdmissionPolicies, mutatingAdmissionPolicyBindings]],
  ['MutatingAdmissionWebhook', [mutatingWebhookConfigurations]],
  ['ValidatingAdmissionPolicy', [validatingAdmissionPolicies, validatingAdmissionPolicyBindings]],
  ['ValidatingAdmissionWebhook', [validatingWebhookConfigurations]],
]);

/** Returns the plugin, preceded by a copy that sees its static manifests instead of the API's objects, if it has any. */
export function withStaticManifests(
  plugin: AdmissionPlugin,
  all: readonly StaticManifests[],
): readonly AdmissionPlugin[] {
  const manifests = all.find((one) => one.plugin === plugin.name);
  if (!manifests) return [plugin];
  const [mutate, validate] = [plugin.mutate?.bind(plugin), plugin.validate?.bind(plugin)];
  const copy: AdmissionPlugin = {
    ...plugin,
    configuredBy: undefined,
    ...(mutate && { mutate: (attributes, cluster) => mutate(attributes, staticReader(manifests, cluster)) }),
    ...(validate && { validate: (attributes, cluster) => validate(attributes, staticReader(manifests, cluster)) }),
  };
  return [copy, plugin];
}

function staticReader({ objects }: StaticManifests, cluster: ClusterReader): ClusterReader {
  return {
    listsStaticManifests: true,
    get: (kind, name, namespace) => cluster.get(kind, name, namespace),
    list: <T extends KubeObject>({ kind }: Kind<T>) =>
      Promise.resolve(objects.filter((one) => one.kind === kind) as T[]),
    awaitParameters: () => cluster.awaitParameters(),
    hasNone: () => false,
  };
}

/** Keeps the objects of the API from passing for static manifests in messages and metrics. */
export const reservedStaticNames: AdmissionPlugin = {
  name: 'ReservedStaticNames',
  resources: [...staticKinds.values()].flat().map(({ plural, group }) => `${plural}.${group}`),
  validate({ operation, kind, object: { metadata } }) {
    if (operation !== 'CREATE' || !metadata.name.endsWith(staticSuffix)) return;
    const detail = `the suffix ${staticSuffix} is reserved for static manifests`;
    throw invalidObject(kind, metadata.name, [invalidField('metadata.name', metadata.name, detail)]);
  },
};
