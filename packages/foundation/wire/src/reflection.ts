/**
 * Implements gRPC server reflection, in its v1 and v1alpha versions. The responses come from descriptors that the build
 * generates from `proto/`.
 */
import { filesJson } from '../gen/file-descriptors.js';
import { grpc } from '../gen/reflection.js';
import { type ServiceTable, bidiMethod } from './rpc/service.ts';
import { StatusCode } from './rpc/status.ts';

type Request = grpc.reflection.v1.ServerReflectionRequest;
type Response = grpc.reflection.v1.IServerReflectionResponse;

interface ProtoFile {
  readonly name: string;
  readonly imports: readonly string[];
  /** The fully qualified names of the file's messages, enums, services and methods. */
  readonly symbols: readonly string[];
  /** The file's encoded FileDescriptorProto, in base64. */
  readonly descriptor: string;
}

function reflectionService(version: string) {
  const { ServerReflectionRequest, ServerReflectionResponse } = grpc.reflection.v1;
  const path = `/grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`;
  return { ServerReflectionInfo: bidiMethod(path, ServerReflectionRequest, ServerReflectionResponse) } as const;
}

/** The service tables for `grpc.reflection.v1.ServerReflection` and its `v1alpha` equivalent. */
export const reflectionServices = [reflectionService('v1'), reflectionService('v1alpha')] as const;

/**
 * Creates the handler for `ServerReflectionInfo`. The handler does not check credentials, so the server must apply the
 * same authentication as for its other handlers.
 * @param served the other services that the server offers
 */
export function createReflectionHandler(
  served: readonly ServiceTable[],
): (requests: AsyncIterable<Request>) => AsyncIterable<Response> {
  const services = [...served, ...reflectionServices].map((table) => Object.values(table)[0]?.path.split('/')[1] ?? '');
  return async function* (requests) {
    const all = JSON.parse(filesJson) as readonly ProtoFile[];
    const declaring = all.filter(({ symbols }) => services.some((service) => symbols.includes(service)));
    const files = withImports(declaring, all);
    for await (const request of requests)
      yield { valid_host: request.host, original_request: request, ...answer(request, services, files) };
  };
}

function answer(request: Request, services: readonly string[], files: readonly ProtoFile[]): Response {
  const declaring = (symbol: string) => files.find(({ symbols }) => symbols.includes(symbol));
  const sendFile = (file: ProtoFile | undefined, missing: string): Response => {
    if (!file) return failure(StatusCode.NOT_FOUND, missing);
    const descriptors = withImports([file], files).map(({ descriptor }) => Buffer.from(descriptor, 'base64'));
    return { file_descriptor_response: { file_descriptor_proto: descriptors } };
  };
  switch (request.message_request) {
    case 'list_services':
      return { list_services_response: { service: services.map((name) => ({ name })) } };
    case 'file_by_filename': {
      const file = files.find(({ name }) => name === request.file_by_filename);
      return sendFile(file, `unknown file: ${request.file_by_filename}`);
    }
    case 'file_containing_symbol': {
      const symbol = request.file_containing_symbol ?? '';
      return sendFile(declaring(symbol), `unknown symbol: ${symbol}`);
    }
    case 'all_extension_numbers_of_type': {
      const type = request.all_extension_numbers_of_type ?? '';
      if (!declaring(type)) return failure(StatusCode.NOT_FOUND, `unknown type: ${type}`);
      return { all_extension_numbers_response: { base_type_name: type } };
    }
    case 'file_containing_extension':
      return failure(StatusCode.NOT_FOUND, 'no message of this server has extensions');
    default:
      return failure(StatusCode.INVALID_ARGUMENT, 'the reflection request does not specify what to look up');
  }
}

/** Returns `files`, followed by all files that they import directly or indirectly. */
function withImports(files: readonly ProtoFile[], all: readonly ProtoFile[]): readonly ProtoFile[] {
  const found = new Set(files);
  for (const { imports } of found) for (const file of all) if (imports.includes(file.name)) found.add(file);
  return [...found];
}

function failure(code: StatusCode, message: string): Response {
  return { error_response: { error_code: code, error_message: message } };
}
