/**
 * Writes the audit log: an event for each stage of a request, in Kubernetes' form. If the policy wants a request in the log, its handler
 * gets an `AuditedRequest`, and reports to it the content and the end of the request.
 */
import { randomUUID } from 'node:crypto';
import { type Status, microTimestamp, parseJson } from '@flotilla/api';
import { type Clock, isRecord } from '@flotilla/base';
import type { Attributes } from '../request/attributes.ts';
import type { User } from '../request/user.ts';
import type { AuditLog } from './log-file.ts';
import { type AuditPolicy, type AuditStage, auditDecision } from './policy.ts';

export interface AuditedCall {
  /** The user whom the credential names; undefined when authentication failed. */
  readonly user: User | undefined;
  readonly attributes: Attributes;
  /** Such as `v1`; empty for a path that is no resource. */
  readonly apiVersion: string;
  readonly uri: string;
  readonly sourceIp: string;
  readonly userAgent: string;
}

export interface AuditedRequest {
  /** The `auditID` of the request's events. */
  readonly id: string;
  /** Reports the user as whom the caller acts. */
  impersonated(user: User): void;
  /** Reports that authorization has allowed the request, and why, which may be empty. */
  allowed(reason: string): void;
  /** Adds an annotation of a plugin. */
  annotate(key: string, text: string): void;
  /** Takes the body of the request, which need not be valid JSON. */
  sent(body: string): void;
  /** Takes a function that returns the answer. It is called only if the policy wants the answer in the log. */
  answered(object: () => unknown): void;
  /** Reports that the head of a stream was sent. */
  started(code: number): void;
  /** @param failure the Status of a rejection. */
  complete(code: number, failure?: Status): void;
}

export interface Auditor {
  /** @returns undefined for a request that the policy leaves out. */
  begin(call: AuditedCall): AuditedRequest | undefined;
  close(): Promise<void>;
}

/** The user of a failed authentication: only rules that name no users and no groups match it. */
const nobody: User = { name: '', groups: [] };
/** No valid name is longer. */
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
        log.write(`${JSON.stringify(event)}\n`);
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
          if (failure?.reason === 'Forbidden') annotations[decisionKey] ??= 'forbid';
          const { status, message, reason } = failure ?? {};
          // As in Kubernetes, a failed authentication has one event, at the stage ResponseStarted.
          const stage = call.user ? 'ResponseComplete' : 'ResponseStarted';
          write(stage, { metadata: {}, ...(failure && { status, message, reason }), code });
        },
      };
    },
    close: () => log.close(),
  };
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

/** The name of an object that is to be created stands in the body alone. */
function nameOf(object: unknown): string {
  const name = isRecord(object) && isRecord(object['metadata']) ? object['metadata']['name'] : undefined;
  return typeof name === 'string' ? name.slice(0, nameMaxLength) : '';
}

/** The object without `managedFields`, and a list without those of its items. The body of a request may have any shape. */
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
