/**
 * Lists the configured admission webhooks in the order in which they are called, and decides which of them match a
 * request.
 */
import {
  conditionScope,
  forbidden,
  internalError,
  type Kind,
  type KubeObject,
  type MutatingWebhook,
  type ValidatingWebhook,
} from '@flotilla/api';
import { errorMessageOf } from '@flotilla/base';
import { conditionsHold } from '../matching/conditions.ts';
import { prepareEvaluation } from '../matching/expressions.ts';
import { matchedVersion } from '../matching/rules.ts';
import { shownIn } from '../matching/shown.ts';
import type { AdmissionAttributes, Allows, ClusterReader } from '../plugin.ts';

interface Configuration<W> extends KubeObject {
  readonly webhooks?: readonly W[] | undefined;
}

export interface ConfiguredWebhook<W extends MutatingWebhook | ValidatingWebhook> {
  readonly webhook: W;
  /** Identifies the webhook and the version of its configuration. */
  readonly id: string;
  /** The webhook's position among all configured webhooks of its type. It is used in the keys of audit annotations. */
  readonly index: number;
}

/** Returns all configured webhooks of one type, sorted by the names of their configurations. */
export async function configuredWebhooks<W extends MutatingWebhook | ValidatingWebhook>(
  kind: Kind<Configuration<W>>,
  cluster: ClusterReader,
): Promise<readonly ConfiguredWebhook<W>[]> {
  const configurations = await cluster.list(kind);
  return configurations
    .toSorted((a, b) => (a.metadata.name < b.metadata.name ? -1 : 1))
    .flatMap(({ metadata, webhooks = [] }) =>
      webhooks.map((webhook) => ({ webhook, id: `${metadata.uid}/${metadata.resourceVersion}/${webhook.name}` })),
    )
    .map((configured, index) => ({ ...configured, index }));
}

/**
 * Returns the kind, in the API version in which the webhook expects the object. Returns undefined if the webhook does
 * not match the request.
 * @throws ApiError if the object cannot be converted, or if a match condition cannot be evaluated and `failurePolicy`
 *   is not `Ignore`.
 */
export async function wantedBy(
  webhook: MutatingWebhook | ValidatingWebhook,
  attributes: AdmissionAttributes,
  { cluster, allows }: { readonly cluster: ClusterReader; readonly allows: Allows },
): Promise<Kind | undefined> {
  // The API's webhooks are never called for this API group, because otherwise a broken webhook could block its own removal.
  // Admission policies are not subject to this rule.
  if (attributes.resource.group === 'admissionregistration.k8s.io' && !cluster.listsStaticManifests) return undefined;
  const { rules = [], matchPolicy, namespaceSelector, objectSelector, matchConditions, failurePolicy } = webhook;
  const kind = await matchedVersion({ rules, matchPolicy, namespaceSelector, objectSelector }, attributes, cluster);
  if (!kind) return undefined;
  // Convert the object now, because a conversion error is not a failure of this webhook and `failurePolicy: Ignore`
  // must not hide it.
  if (kind.conversion)
    await shownIn(kind, attributes).catch((error: unknown) => {
      throw internalError(error);
    });
  if (!matchConditions || matchConditions.length === 0) return kind;
  try {
    return (await conditionsHold(
      matchConditions,
      conditionScope,
      await prepareEvaluation(attributes, { kind, allows }),
    ))
      ? kind
      : undefined;
  } catch (error) {
    if (failurePolicy === 'Ignore') return undefined;
    throw forbidden(attributes.resource, attributes.name, errorMessageOf(error));
  }
}
