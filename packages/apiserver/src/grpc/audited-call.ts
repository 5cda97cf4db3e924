/** Describes gRPC calls for the audit log. */
import type { Kind } from '@flotilla/api';
import type { CallContext, Method, flotilla } from '@flotilla/wire';
import type { AuditedCall } from '../audit/auditor.ts';
import type { RequestAttributes, RequestVerb } from '../request/attributes.ts';
import type { User } from '../request/user.ts';

export type Ref = flotilla.v1.IResourceRef | null | undefined;

/** The call in the audit log, in the form of the same request over REST. */
export function auditedCall(
  user: User,
  attributes: RequestAttributes,
  { apiVersion, group, version, namespaced }: Pick<Kind, 'apiVersion' | 'group' | 'version' | 'namespaced'>,
  context: CallContext,
): AuditedCall {
  const { resource, subresource, namespace, name } = attributes;
  const parts = [
    group === '' ? 'api' : 'apis',
    apiVersion,
    ...(namespaced && namespace !== '' ? ['namespaces', namespace] : []),
    resource,
    name,
    subresource,
  ];
  return {
    user,
    attributes,
    apiVersion: version,
    uri: `/${parts.filter((part) => part !== '').join('/')}`,
    ...sourceOf(context),
  };
}

/** A call whose authentication failed. Its message is not read, so the path of its method is all that is known. */
export function unauthenticatedCall({ path }: Method, context: CallContext): AuditedCall {
  return {
    user: undefined,
    attributes: { type: 'path', verb: 'post', path },
    apiVersion: '',
    uri: path,
    ...sourceOf(context),
  };
}

/** A call for something that is not served: all that is known stands in its reference. */
export function misdirectedCall(user: User, verb: RequestVerb, ref: Ref, context: CallContext): AuditedCall {
  const [group, version] = [ref?.group ?? '', ref?.version ?? ''];
  const [resource, subresource] = [ref?.resource ?? '', ref?.subresource ?? ''];
  const [namespace, name] = [ref?.namespace ?? '', ref?.name ?? ''];
  const attributes = { type: 'resource', verb, group, version, resource, subresource, namespace, name } as const;
  const apiVersion = group === '' ? version : `${group}/${version}`;
  return auditedCall(user, attributes, { apiVersion, group, version, namespaced: true }, context);
}

function sourceOf(context: CallContext): Pick<AuditedCall, 'sourceIp' | 'userAgent'> {
  return { sourceIp: context.peer.replace(/:[0-9]+$/u, ''), userAgent: context.metadata('user-agent') ?? '' };
}
