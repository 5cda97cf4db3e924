/** The configured webhooks, in the order in which they are called, and the choice of those that a request concerns. */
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
  /** The index among the webhooks that are called for one request, for audit annotations. */
  readonly index: number;
}

/** All webhooks, in the order of the names of their configurations. */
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
 * The version in which the webhook wants the object; undefined when the request does not concern it.
 * @throws ApiError when the object can't be converted, or when the webhook's conditions fail and its failures may not be ignored.
 */
export async function wantedBy(
  webhook: MutatingWebhook | ValidatingWebhook,
  attributes: AdmissionAttributes,
  { cluster, allows }: { readonly cluster: ClusterReader; readonly allows: Allows },
): Promise<Kind | undefined> {
  // No webhook is asked about webhook configurations, or a broken webhook could not be removed. Policies are asked.
  if (attributes.resource.group === 'admissionregistration.k8s.io') return undefined;
  const { rules = [], matchPolicy, namespaceSelector, objectSelector, matchConditions, failurePolicy } = webhook;
  const kind = await matchedVersion({ rules, matchPolicy, namespaceSelector, objectSelector }, attributes, cluster);
  if (!kind) return undefined;
  // A failed conversion is no failure of this webhook, so its failure policy must not hide one.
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
