/** Sends an `AdmissionReview` (v1 or v1beta1) to an admission webhook and parses the response. */
import {
  ApiError,
  type Kind,
  type MutatingWebhook,
  type Status,
  type ValidatingWebhook,
  internalError,
  statusCodes,
} from '@flotilla/api';
import { isRecord, errorMessageOf, stringOrEmpty, stringifyExactJson } from '@flotilla/base';
import type { WebhookCall, WebhookClient } from '../../egress/post-json.ts';
import { admissionRequest } from '../matching/request.ts';
import type { AdmissionMetrics, StepType } from '../metrics.ts';
import type { AdmissionAttributes, ClusterReader } from '../plugin.ts';

type Webhook = MutatingWebhook | ValidatingWebhook;

export interface Answer {
  readonly isAllowed: boolean;
  readonly status: Partial<Status>;
  /**
   * The JSON patch as unparsed text, or empty if there is no patch. It is parsed later, so that a denial is honored
   * even if the patch is malformed.
   */
  readonly patch: string;
  readonly warnings: readonly string[];
  readonly annotations: Readonly<Record<string, string>>;
}

type Json = Readonly<Record<string, unknown>>;

const isText = (value: unknown): value is string => typeof value === 'string';

/**
 * Validates the kind, version, uid and patch type of a v1 response. A v1beta1 response does not need these fields.
 * @throws Error if one of the fields is wrong.
 */
function checkLabelled(review: Json, response: Json, uid: string): void {
  const got = `${stringOrEmpty(review['apiVersion'])}, Kind=${stringOrEmpty(review['kind'])}`;
  const wanted = 'admission.k8s.io/v1, Kind=AdmissionReview';
  if (got !== wanted) throw new Error(`expected webhook response of ${wanted}, got ${got}`);
  if (response['uid'] !== uid) {
    throw new Error(`expected response.uid=${JSON.stringify(uid)}, got ${stringifyExactJson(response['uid'] ?? '')}`);
  }
  const { patch, patchType } = response;
  if (stringOrEmpty(patch) === '') return;
  if (patchType === undefined) throw new Error('webhook returned response.patch but not response.patchType');
  if (patchType !== 'JSONPatch')
    throw new Error(`webhook returned invalid response.patchType of ${stringifyExactJson(patchType)}`);
}

function readAnswer(review: unknown, { version, uid }: { readonly version: string; readonly uid: string }): Answer {
  const body = isRecord(review) ? review : {};
  const { response } = body;
  if (!isRecord(response)) throw new Error('webhook response was absent');
  if (version === 'v1') checkLabelled(body, response, uid);
  const { warnings, auditAnnotations, status } = response;
  const annotations = isRecord(auditAnnotations) ? auditAnnotations : {};
  return {
    isAllowed: response['allowed'] === true,
    status: isRecord(status) ? (status as Partial<Status>) : {},
    patch: Buffer.from(stringOrEmpty(response['patch']), 'base64').toString(),
    warnings: Array.isArray(warnings) ? warnings.filter(isText) : [],
    annotations: Object.fromEntries(
      Object.entries(annotations).filter((entry): entry is [string, string] => isText(entry[1])),
    ),
  };
}

interface WebhookRequest {
  readonly attributes: AdmissionAttributes;
  readonly kind: Kind;
}

/**
 * Calls an admission webhook and returns its response.
 * @throws Error if the call fails or the response is invalid.
 */
export type AskWebhook = (webhook: Webhook, question: WebhookRequest, reader: ClusterReader) => Promise<Answer>;

export function webhookCaller(type: StepType, client: WebhookClient, metrics: AdmissionMetrics): AskWebhook {
  return (webhook, question, reader) => {
    const { name, failurePolicy } = webhook;
    const call = { name, type, operation: question.attributes.operation, failsClosed: failurePolicy !== 'Ignore' };
    return metrics.webhook(call, () => askWebhook(webhook, question, (review) => client.post(review, reader)));
  };
}

async function askWebhook(
  webhook: Webhook,
  { attributes, kind }: WebhookRequest,
  post: (call: WebhookCall) => Promise<unknown>,
): Promise<Answer> {
  const version = webhook.admissionReviewVersions.find((one) => one === 'v1' || one === 'v1beta1') ?? 'v1';
  const apiVersion = `admission.k8s.io/${version}`;
  const request = await admissionRequest(attributes, kind);
  const body = { kind: 'AdmissionReview', apiVersion, request };
  const { clientConfig: client, timeoutSeconds = 10 } = webhook;
  const review = await post({ client, body, timeoutSeconds }).catch((error: unknown) => {
    throw new Error(`failed to call webhook: ${errorMessageOf(error)}`, { cause: error });
  });
  return readAnswer(review, { version, uid: request.uid });
}

/** Builds the error that the client receives when a webhook denies a request. It includes the webhook's message. */
export function webhookDenialError(name: string, { status }: Answer): ApiError {
  const denied = `admission webhook ${JSON.stringify(name)} denied the request`;
  const { message = '', reason, code = 0 } = status;
  const text = message !== '' ? `: ${message}` : reason !== undefined ? `: ${reason}` : ' without explanation';
  return new ApiError({
    kind: 'Status',
    apiVersion: 'v1',
    metadata: {},
    ...status,
    status: 'Failure',
    message: denied + text,
    code: Number.isInteger(code) && code >= 400 && code < 600 ? code : statusCodes.BadRequest,
  });
}

/** Builds the error that the client receives when a call to a webhook fails and its `failurePolicy` is not `Ignore`. */
export function webhookCallError(name: string, error: unknown): ApiError {
  return internalError(`failed calling webhook ${JSON.stringify(name)}: ${errorMessageOf(error)}`);
}
