/**
 * Reads `--admission-control-config-file`: an AdmissionConfiguration with plugin settings, inline or in separate files.
 */
import { dirname, resolve } from 'node:path';
import { type Schema, anything, list, mapping, optional, text } from '@flotilla/base/schema';
import type { FileSource } from '../../config/file-source.ts';
import { checkedConfiguration, invalidConfiguration, readConfiguration } from '../../config/files.ts';
import { type StaticManifests, readStaticManifests } from '../static/manifests.ts';
import { staticKinds } from '../static/plugins.ts';
import { type PodSecuritySettings, podSecuritySchema } from './pod-security/settings.ts';
import { type LimitedResource, quotaSettingsSchema } from './resource-quota/limited-resources.ts';

/** Settings of admission plugins. A plugin without an entry uses its defaults. */
export interface PluginSettings {
  readonly podSecurity?: PodSecuritySettings;
  readonly limitedResources?: readonly LimitedResource[];
  readonly staticManifests?: readonly StaticManifests[];
}

const apiVersion = text(/^apiserver\.config\.k8s\.io\/v1$/u, 'apiserver.config.k8s.io/v1');

const schema = mapping({
  apiVersion,
  kind: text(/^AdmissionConfiguration$/u, 'AdmissionConfiguration'),
  plugins: optional(
    list(
      mapping({
        name: text(/./u, 'the name of a plugin'),
        path: optional(text(/^/u, 'a path'), ''),
        configuration: optional(anything),
      }),
      { min: 0, max: 100 },
    ),
    [],
  ),
});

function staticSchemaOf(plugin: string) {
  const kind = plugin.endsWith('Webhook') ? 'WebhookAdmissionConfiguration' : `${plugin}Configuration`;
  return mapping({
    apiVersion,
    kind: text(new RegExp(`^${kind}$`, 'u'), kind),
    staticManifestsDir: text(/^\//u, 'an absolute path'),
  });
}

/**
 * Reads the plugin settings from an AdmissionConfiguration file.
 * @throws OperatingError `INVALID_OPTIONS` if the file is invalid, or configures a plugin that has no settings in
 *   Flotilla.
 */
export async function readPluginSettings(file: string, source: FileSource): Promise<PluginSettings> {
  let settings: PluginSettings = {};
  for (const { name, path, configuration } of (await readConfiguration(file, schema, source)).plugins) {
    // As in Kubernetes, `path` is relative to the AdmissionConfiguration file, and an inline `configuration` takes
    // precedence over `path`.
    const read = async <T>(pluginSchema: Schema<T>): Promise<T> =>
      configuration === undefined && path !== ''
        ? await readConfiguration(resolve(dirname(file), path), pluginSchema, source)
        : checkedConfiguration(file, configuration, pluginSchema);
    const kinds = staticKinds.get(name);
    if (kinds) {
      const { staticManifestsDir } = await read(staticSchemaOf(name));
      const manifests = await readStaticManifests(staticManifestsDir, { plugin: name, kinds, source });
      settings = { ...settings, staticManifests: [...(settings.staticManifests ?? []), manifests] };
    } else if (name === 'PodSecurity') {
      settings = { ...settings, podSecurity: await read(podSecuritySchema) };
    } else if (name === 'ResourceQuota') {
      settings = { ...settings, limitedResources: (await read(quotaSettingsSchema)).limitedResources };
    } else {
      const problem = `the plugin ${JSON.stringify(name)} takes no configuration; only PodSecurity, ResourceQuota and those of webhooks and policies do`;
      throw invalidConfiguration(file, problem);
    }
  }
  return settings;
}
