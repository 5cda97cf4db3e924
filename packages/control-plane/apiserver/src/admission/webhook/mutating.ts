/**
 * Calls the mutating admission webhooks one after another. A webhook with `reinvocationPolicy: IfNeeded` is called a
 * second time if the object was changed after its first call.
 */
import { parseExactJson } from '@flotilla/base';
import {
  applyJsonPatch,
  deepEqual,
  internalError,
  type Kind,
  type KubeObject,
  type MutatingWebhook,
  mutatingWebhookConfigurations,
} from '@flotilla/api';
import { shownIn, withChange } from '../matching/shown.ts';
import { type AdmissionAttributes, type AdmissionPlugin, type Allows, type ClusterReader, isDue } from '../plugin.ts';
import { type Answer, type AskWebhook, webhookDenialError, webhookCallError } from './review.ts';
import { type ConfiguredWebhook, configuredWebhooks, wantedBy } from './webhooks.ts';

/**
 * Applies the patch from a webhook's response to the object, and returns the result.
 * @param text the JSON patch. An empty string means that there is no patch.
 */
async function patched(attributes: AdmissionAttributes, kind: Kind, text: string): Promise<KubeObject> {
  try {
    const patch: unknown = text === '' ? null : parseExactJson(text);
    if (patch === null || deepEqual(patch, [])) return attributes.object;
    const { object } = await shownIn(kind, attributes);
    if (!object)
      throw new Error('admission webhook attempted to modify the object, which is not supported for this operation');
    return await withChange(kind, attributes, applyJsonPatch(object, patch));
  } catch (error) {
    throw internalError(error);
  }
}

export function mutatingWebhooks(allows: Allows, askWebhook: AskWebhook): AdmissionPlugin {
  /**
   * Calls one webhook and returns its response. Returns undefined if the call fails and the webhook's `failurePolicy`
   * is `Ignore`.
   */
  const answerOf = async (
    { webhook, index }: ConfiguredWebhook<MutatingWebhook>,
    { attributes, kind }: { readonly attributes: AdmissionAttributes; readonly kind: Kind },
    cluster: ClusterReader,
  ): Promise<Answer | undefined> => {
    try {
      return await askWebhook(webhook, { attributes, kind }, cluster);
    } catch (error) {
      if (webhook.failurePolicy !== 'Ignore') throw webhookCallError(webhook.name, error);
      attributes.annotate(
        `failed-open.mutation.webhook.admission.k8s.io/round_${round(attributes)}_index_${index}`,
        webhook.name,
      );
      return undefined;
    }
  };

  return {
    name: 'MutatingAdmissionWebhook',
    configuredBy: mutatingWebhookConfigurations,
    seesOrders: true,
    runsUserRules: true,
    async mutate(attributes, cluster) {
      let { object } = attributes;
      for (const configured of await configuredWebhooks(mutatingWebhookConfigurations, cluster)) {
        const { webhook, index } = configured;
        const present = { ...attributes, object };
        const name = `webhook ${configured.id}`;
        if (!isDue(name, present)) continue;
        const kind = await wantedBy(webhook, present, { cluster, allows });
        if (!kind) continue;
        const answer = await answerOf(configured, { attributes: present, kind }, cluster);
        if (!answer) continue;
        forwardWarningsAndAnnotations(webhook.name, answer, attributes);
        if (!answer.isAllowed) throw webhookDenialError(webhook.name, answer);
        const changed = await patched(present, kind, answer.patch);
        const mutated = !deepEqual(changed, object);
        attributes.annotate(
          `mutation.webhook.admission.k8s.io/round_${round(attributes)}_index_${index}`,
          JSON.stringify({ webhook: webhook.name, mutated }),
        );
        object = changed;
        if (webhook.reinvocationPolicy === 'IfNeeded') attributes.repeats?.left.set(name, object);
      }
      return object;
    },
  };
}

const round = ({ repeats }: AdmissionAttributes): number => (repeats?.isSecond === true ? 1 : 0);

/** Adds the warnings and audit annotations from a webhook's response to the API request. */
export function forwardWarningsAndAnnotations(
  name: string,
  { warnings, annotations }: Answer,
  { warn, annotate }: AdmissionAttributes,
): void {
  for (const warning of warnings) warn(warning);
  for (const [key, text] of Object.entries(annotations)) annotate(`${name}/${key}`, text);
}
