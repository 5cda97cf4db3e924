/**
 * Calls the validating admission webhooks in parallel. If several webhooks deny the request, the client receives the
 * error of the first one in configuration order.
 */
import { type ValidatingWebhook, validatingWebhookConfigurations } from '@flotilla/api';
import type { AdmissionAttributes, AdmissionPlugin, Allows, ClusterReader } from '../plugin.ts';
import { forwardWarningsAndAnnotations } from './mutating.ts';
import { type Answer, type AskWebhook, webhookDenialError, webhookCallError } from './review.ts';
import { type ConfiguredWebhook, configuredWebhooks, wantedBy } from './webhooks.ts';

export function validatingWebhooks(allows: Allows, askWebhook: AskWebhook): AdmissionPlugin {
  /**
   * Calls one webhook if it matches the request.
   * @throws ApiError if the webhook denies the request, or if the call fails and `failurePolicy` is not `Ignore`.
   */
  const judge = async (
    { webhook, index }: ConfiguredWebhook<ValidatingWebhook>,
    attributes: AdmissionAttributes,
    cluster: ClusterReader,
  ): Promise<void> => {
    const kind = await wantedBy(webhook, attributes, { cluster, allows });
    if (!kind) return;
    let answer: Answer;
    try {
      answer = await askWebhook(webhook, { attributes, kind }, cluster);
    } catch (error) {
      if (webhook.failurePolicy !== 'Ignore') throw webhookCallError(webhook.name, error);
      attributes.annotate(`failed-open.validating.webhook.admission.k8s.io/round_0_index_${index}`, webhook.name);
      return;
    }
    forwardWarningsAndAnnotations(webhook.name, answer, attributes);
    if (!answer.isAllowed) throw webhookDenialError(webhook.name, answer);
  };

  return {
    name: 'ValidatingAdmissionWebhook',
    configuredBy: validatingWebhookConfigurations,
    seesOrders: true,
    async validate(attributes, cluster) {
      const configured = await configuredWebhooks(validatingWebhookConfigurations, cluster);
      const judgements = await Promise.allSettled(configured.map((webhook) => judge(webhook, attributes, cluster)));
      for (const judgement of judgements) if (judgement.status === 'rejected') throw judgement.reason;
    },
  };
}
