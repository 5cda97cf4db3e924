/**
 * Defines the ConfigMap that records which add-ons are enabled in a cluster. Every component that implements part of an
 * add-on obeys this ConfigMap.
 */
import { shellWord } from '@flotilla/base';
import type { QualifiedName } from './metadata-keys.ts';
import type { ConfigMap } from './object.ts';

/**
 * The ConfigMap that maps each add-on's name to `enabled` or `disabled`. An add-on without such an entry is in its
 * default state.
 */
export const addonSettings = { namespace: 'kube-system', name: 'flotilla-addons' } as const;

/** The `spec.controller` value of the IngressClasses that the `ingress` add-on serves. */
export const ingressControllerName = 'flotilla.dev/ingress-controller' satisfies QualifiedName;
/** The user as which the ingress controller calls the API server. */
export const ingressUser = 'flotilla:ingress-controller';
/** The names of the ConfigMaps in which the ingress controller records the owners of hosts start with this. */
export const hostRecordPrefix = 'ingress-hosts-';

export interface AddonSwitch {
  readonly name: string;
  readonly isOffByDefault?: boolean | undefined;
}

/**
 * Returns true if the add-on is enabled, either explicitly or by default.
 * @param settings the ConfigMap that `addonSettings` names, or undefined if it does not exist
 */
export function isAddonEnabled({ name, isOffByDefault }: AddonSwitch, settings: ConfigMap | undefined): boolean {
  const value = settings?.data?.[name];
  return isOffByDefault === true ? value === 'enabled' : value !== 'disabled';
}

/**
 * Returns a message that tells the user that an add-on is disabled and how to enable it. Returns undefined if the
 * add-on is enabled.
 */
export function addonProblem(addon: AddonSwitch, settings: ConfigMap | undefined): string | undefined {
  if (isAddonEnabled(addon, settings)) return undefined;
  return `the ${addon.name} add-on is disabled: \`flotilla addons enable ${shellWord(addon.name)}\` enables it`;
}

/** The ConfigMap in which tools such as Tilt look up the address of the cluster's local image registry (KEP-1755). */
export const registryHosting = { namespace: 'kube-public', name: 'local-registry-hosting' } as const;
const registryHostingKey = 'localRegistryHosting.v1';

export function registryHostingData(host: string): Record<string, string> {
  return { [registryHostingKey]: `host: "${host}"\n` };
}

/** Returns the registry host from a ConfigMap whose data was produced by `registryHostingData`. */
export function readRegistryHost(hosting: ConfigMap | undefined): string | undefined {
  return /^host: "(.+)"\n$/.exec(hosting?.data?.[registryHostingKey] ?? '')?.[1];
}
