/** The names and defaults on which an operator's manifests and its webhook server agree. */
import type { ObjectName, ResourceType } from '../client/client.ts';

export const defaultWebhookPort = 9443;
export const certificateLifetimeMinMs = 10_000;
export const webhookTimeoutSeconds = 10;

/** An operator's name, and the namespace in which it runs. */
export interface Installation {
  readonly name: string;
  readonly namespace: string;
}

/** Returns the name of the operator's objects outside its own namespace, which differs for each installation. */
export const qualifiedName = ({ name, namespace }: Installation): string => `${name}.${namespace}`;

export const certificateSecretOf = ({ name, namespace }: Installation): ObjectName => ({
  namespace,
  name: `${name}-webhook-certificate`,
});

export const definitionNameOf = ({ plural, group }: ResourceType): string => `${plural}.${group}`;

/** The part of a CustomResourceDefinition that the library reads. */
export interface KindDefinition {
  readonly spec: {
    readonly versions: readonly { readonly name: string; readonly subresources?: { readonly status?: object } }[];
  };
}

/** Returns the CustomResourceDefinition of a kind from `customResource`. */
export function definitionOf(kind: ResourceType): KindDefinition | undefined {
  return 'definition' in kind ? (kind.definition as KindDefinition) : undefined;
}
