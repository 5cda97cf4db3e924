/**
 * Writes the audit log, with one event in Kubernetes' format for each stage of a request. If the audit policy selects a
 * request, the request's handler gets an `AuditedRequest`, to which it reports the request body, the response and the
 * completion.
 */
import { randomUUID } from 'node:crypto';
import { type Status, microTimestamp, parseJson } from '@flotilla/api';
import { type Clock, errorMessageOf, isRecord, stringifyExactJson } from '@flotilla/base';
import type { Attributes } from '../request/attributes.ts';
import type { User } from '../request/user.ts';
import type { AuditLog } from './log-file.ts';
import { type AuditPolicy, type AuditStage, auditDecision } from './policy.ts';

export interface AuditedCall {
  /** The authenticated user. Undefined if authentication failed. */
  readonly user: User | undefined;
  readonly attributes: Attributes;
  /** The API version of the requested resource, such as `v1`. Empty for a non-resource path. */
  readonly apiVersion: string;
  readonly uri: string;
  readonly sourceIp: string;
  readonly userAgent: string;
}

export interface AuditedRequest {
  /** The `auditID` of the request's events. */
  readonly id: string;
  /** Records the user that the caller impersonates. */
  impersonated(user: User): void;
  /** Records that authorization allowed the request. The reason may be empty. */
  allowed(reason: string): void;
  /** Adds an audit annotation, for example from an admission plugin. */
  annotate(key: string, text: string): void;
  /** Records the request body, which need not be valid JSON. */
  sent(body: string): void;
  /** Records the response object. The `object` function is called only if the audit level is `RequestResponse`. */
  answered(object: () => unknown): void;
  /** Records that the headers of a streaming response were sent (the stage `ResponseStarted`). */
  started(code: number): void;
  /**
   * Writes the final audit event of the request. Calls after the first are ignored.
   * @param failure the Status that was returned, if the request failed.
   * @returns a promise if the response must wait for the event. It never rejects.
   */
  complete(code: number, failure?: Status): Promise<void> | undefined;
}

export interface Auditor {
  /** Starts auditing a request. Returns undefined if the policy does not log the request. */
  begin(call: AuditedCall): AuditedRequest | undefined;
  close(): Promise<void>;
}

/**
 * The placeholder user for requests that fail authentication. It matches only policy rules that list no users and no
 * groups.
 */
const nobody: User = { name: '', groups: [] };
/** Maximum length of a valid object name. Longer names are truncated in audit events. */
const nameMaxLength = 253;
const decisionKey = 'authorization.k8s.io/decision';
const reasonKey = 'authorization.k8s.io/reason';

export function createAuditor(policy: AuditPolicy, log: AuditLog, clock: Clock): Auditor {
  return {
    begin(call) {
      const { level, omitStages, omitManagedFields } = auditDecision(policy, call.user ?? nobody, call.attributes);
      if (level === 'None') return undefined;
      const receivedMs = clock.wallMs();
      const about = { kind: 'Event', apiVersion: 'audit.k8s.io/v1', level, auditID: randomUUID() };
      let asked = requestPart(call);
      const annotations: Record<string, string> = {};
      let impersonatedUser: object | undefined;
      let requestObject: unknown;
      let responseObject: unknown;
      let isComplete = false;
      /** Resolves when each event of the request so far is written, or its loss is logged. */
      let written: Promise<void> | undefined;
      const write = (stage: AuditStage, responseStatus?: object): void => {
        if (omitStages.includes(stage)) return;
        const event = {
          ...about,
          stage,
          ...asked,
          requestReceivedTimestamp: microTimestamp(receivedMs),
          ...(impersonatedUser && { impersonatedUser }),
          ...(responseStatus && { responseStatus }),
          ...(requestObject !== undefined && { requestObject }),
          ...(responseObject !== undefined && { responseObject }),
          stageTimestamp: microTimestamp(clock.wallMs()),
          ...(Object.keys(annotations).length > 0 && { annotations }),
        };
        const pending = writeEvent(log, event);
        if (pending) written = written?.then(() => pending) ?? pending;
      };
      const shown = (object: unknown): unknown => (omitManagedFields ? withoutManagedFields(object) : object);

      if (call.user) write('RequestReceived');
      return {
        id: about.auditID,
        impersonated: (user) => void (impersonatedUser = userInfo(user)),
        allowed: (reason) => void Object.assign(annotations, { [decisionKey]: 'allow', [reasonKey]: reason }),
        annotate: (key, text) => void (annotations[key] = text),
        sent(body) {
          const { attributes } = call;
          const lacksName = attributes.type === 'resource' && attributes.name === '';
          if (body === '' || (level === 'Metadata' && !lacksName)) return;
          const object = parsed(body);
          if (lacksName) asked = requestPart({ ...call, attributes: { ...attributes, name: nameOf(object) } });
          if (level !== 'Metadata') requestObject = shown(object);
        },
        answered(object) {
          if (level === 'RequestResponse') responseObject = shown(object());
        },
        started: (code) => write('ResponseStarted', { metadata: {}, code }),
        complete(code, failure) {
          if (isComplete) return written;
          isComplete = true;
          if (failure?.reason === 'Forbidden') annotations[decisionKey] ??= 'forbid';
          const { status, message, reason } = failure ?? {};
          // As in Kubernetes, a failed authentication has one event, at the stage ResponseStarted.
          const stage = call.user ? 'ResponseComplete' : 'ResponseStarted';
          write(stage, { metadata: {}, ...(failure && { status, message, reason }), code });
          return written;
        },
      };
    },
    close: () => log.close(),
  };
}

function writeEvent(log: AuditLog, event: object): Promise<void> | undefined {
  try {
    return log.write(`${stringifyExactJson(event)}\n`);
  } catch (error) {
    return log.reportLoss(errorMessageOf(error));
  }
}

function requestPart({ user, attributes, apiVersion, uri, sourceIp, userAgent }: AuditedCall): object {
  return {
    requestURI: uri,
    verb: attributes.verb,
    user: user ? userInfo(user) : {},
    sourceIPs: [sourceIp],
    ...(userAgent !== '' && { userAgent }),
    ...(attributes.type === 'resource' && { objectRef: objectReference(attributes, apiVersion) }),
  };
}

function userInfo({ name: username, groups, uid, extra }: User): object {
  return { username, ...(uid !== undefined && { uid }), groups, ...(extra && { extra }) };
}

function objectReference(
  { group, resource, subresource, namespace, name }: Extract<Attributes, { type: 'resource' }>,
  apiVersion: string,
): object {
  return {
    resource,
    ...(namespace !== '' && { namespace }),
    ...(name !== '' && { name }),
    ...(group !== '' && { apiGroup: group }),
    apiVersion,
    ...(subresource !== '' && { subresource }),
  };
}

function parsed(body: string): unknown {
  try {
    return parseJson(body);
  } catch {
    return { raw: body };
  }
}

/**
 * Returns `metadata.name` of a request body. A create request has the object's name only in its body, not in its path.
 */
function nameOf(object: unknown): string {
  const name = isRecord(object) && isRecord(object['metadata']) ? object['metadata']['name'] : undefined;
  return typeof name === 'string' ? name.slice(0, nameMaxLength) : '';
}

/**
 * Removes `managedFields` from an object, or from each item of a list. Accepts any value, because a request body is not
 * validated yet.
 */
function withoutManagedFields(value: unknown): unknown {
  if (!isRecord(value)) return value;
  const { items } = value;
  return {
    ...withoutOwnManagedFields(value),
    ...(Array.isArray(items) && {
      items: items.map((item: unknown) => (isRecord(item) ? withoutOwnManagedFields(item) : item)),
    }),
  };
}

function withoutOwnManagedFields(object: Readonly<Record<string, unknown>>): object {
  const { metadata } = object;
  if (!isRecord(metadata)) return object;
  const { managedFields: _, ...kept } = metadata;
  return { ...object, metadata: kept };
}
