/**
 * Negotiates the response format from the `Accept` header: the shape (full objects, a Table, or metadata only) and the
 * encoding.
 */
import { type Kind, notAcceptable, servesVerb } from '@flotilla/api';
import { type Format, json, protobuf, yaml } from './format.ts';

/** The form in which objects are returned: in full, as a Table, or as PartialObjectMetadata. */
export type Shape = 'object' | 'table' | 'metadata';

export interface Negotiated {
  readonly shape: Shape;
  readonly format: Format;
}

export interface MediaType {
  readonly type: string;
  readonly parameters: Readonly<Record<string, string>>;
}

/**
 * Parses an `Accept` header into media types, sorted by weight (`q`) and then in the client's order. A missing header
 * accepts any type.
 */
export function parseAccept(header: string | undefined): readonly MediaType[] {
  const accepted = (header || '*/*').split(',').map((entry) => {
    const [type = '', ...parameters] = entry.split(';').map((part) => part.trim());
    return { type, parameters: Object.fromEntries(parameters.map(parameterOf)) };
  });
  return accepted.length === 1 ? accepted : accepted.toSorted((a, b) => weightOf(b) - weightOf(a));
}

function weightOf({ parameters: { q = '1' } }: MediaType): number {
  return Number(q) || 0;
}

function parameterOf(text: string): [string, string] {
  const equals = text.indexOf('=');
  return equals < 0 ? [text, ''] : [text.slice(0, equals), text.slice(equals + 1)];
}

export function isJson({ type }: MediaType): boolean {
  return type === json.contentType || type === 'application/*' || type === '*/*';
}

const plainJson: Negotiated = { shape: 'object', format: json };

/**
 * Chooses the client's most preferred format among those that the kind supports.
 * @throws ApiError NotAcceptable if the kind supports none of them.
 */
export function negotiateResponseFormat(header: string | undefined, kind: Kind): Negotiated {
  if (header === undefined || header === json.contentType) return plainJson;
  for (const accepted of parseAccept(header)) {
    const format = formatOf(accepted);
    const shape = shapeOf(accepted);
    if (format && shape && isWritten(format, shape, kind)) return { shape, format };
  }
  throw notAcceptable(
    [json, yaml, protobuf].filter((format) => isWritten(format, 'object', kind)).map(({ contentType }) => contentType),
  );
}

/**
 * Chooses the format of an error response. It is JSON, which all Kubernetes clients can read, unless the client accepts
 * protobuf but not JSON.
 */
export function failureFormat(header: string | undefined): Format {
  const formats = parseAccept(header).map(formatOf);
  return formats.includes(protobuf) && !formats.includes(json) ? protobuf : json;
}

function formatOf(accepted: MediaType): Format | undefined {
  if (isJson(accepted)) return json;
  return [protobuf, yaml].find(({ contentType }) => contentType === accepted.type);
}

const metaVersion = 'meta.k8s.io/v1';
const shapeKinds = { table: 'Table', metadata: 'PartialObjectMetadata' } as const;

/** Returns true if objects of a kind can be encoded in the given format and shape. */
function isWritten(format: Format, shape: Shape, kind: Kind): boolean {
  if (shape === 'object') return format !== protobuf || (kind.codec.isCompiled && format.has(kind));
  if (shape === 'table' && !servesVerb(kind, '', 'list')) return false;
  return format.has({ apiVersion: metaVersion, kind: shapeKinds[shape] });
}

function shapeOf({ parameters: { as, g, v } }: MediaType): Shape | undefined {
  if (as === undefined) return 'object';
  if (g !== 'meta.k8s.io' || (v !== 'v1' && v !== 'v1beta1')) return undefined;
  if (as === 'Table') return 'table';
  return as === 'PartialObjectMetadata' || as === 'PartialObjectMetadataList' ? 'metadata' : undefined;
}
