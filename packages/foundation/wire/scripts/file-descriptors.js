/**
 * Generates the module with the FileDescriptorProtos that gRPC server reflection returns, and prints it to stdout. The
 * arguments are .proto files, relative to proto/, and each gets one descriptor. protobufjs's `toDescriptor` is not used
 * because it produces one descriptor per package, without file names and imports.
 */
import { readFileSync } from 'node:fs';
import protobuf from 'protobufjs';
import descriptor from 'protobufjs/ext/descriptor.js';

const { Type: types, Label: labels } = descriptor.FieldDescriptorProto;
const root = new protobuf.Root();
const fullName = (declaration) => declaration.fullName.slice(1);

/** Returns all declarations in a protobuf namespace, including nested ones. */
function declarationsIn(namespace) {
  return (namespace.nestedArray ?? []).flatMap((one) => [one, ...declarationsIn(one)]);
}

function parseFile(name) {
  const known = new Set(declarationsIn(root));
  const text = readFileSync(new URL(`../../../../proto/${name}`, import.meta.url), 'utf8');
  const { package: packageName, imports = [] } = protobuf.parse(text, root, { keepCase: true });
  const isNew = (one) => !known.has(one) && one.constructor !== protobuf.Namespace;
  return { name, packageName, imports, declarations: declarationsIn(root).filter(isNew) };
}

function describeField(field) {
  const { name, id, resolvedType, partOf, parent } = field;
  if (field.map || field.getOption('proto3_optional'))
    throw new Error(`${field.fullName}: this script does not support map and optional fields yet`);
  const kind = resolvedType ? (resolvedType instanceof protobuf.Enum ? 'enum' : 'message') : field.type;
  return {
    name,
    number: id,
    jsonName: name.replace(/_([a-z])/g, (_, letter) => letter.toUpperCase()),
    label: field.repeated ? labels.LABEL_REPEATED : labels.LABEL_OPTIONAL,
    type: types[`TYPE_${kind.toUpperCase()}`],
    typeName: resolvedType?.fullName,
    oneofIndex: partOf ? parent.oneofsArray.indexOf(partOf) : undefined,
  };
}

function describeMessages(declarations) {
  return declarations
    .filter((one) => one instanceof protobuf.Type)
    .map(({ name, fieldsArray, oneofsArray, nestedArray }) => ({
      name,
      field: fieldsArray.map(describeField),
      oneofDecl: oneofsArray.map((oneof) => ({ name: oneof.name })),
      nestedType: describeMessages(nestedArray),
      enumType: describeEnums(nestedArray),
    }));
}

function describeEnums(declarations) {
  return declarations
    .filter((one) => one instanceof protobuf.Enum)
    .map((one) => ({ name: one.name, value: Object.entries(one.values).map(([name, number]) => ({ name, number })) }));
}

function describeMethod({ name, resolvedRequestType, resolvedResponseType, requestStream, responseStream }) {
  return {
    name,
    inputType: resolvedRequestType.fullName,
    outputType: resolvedResponseType.fullName,
    clientStreaming: requestStream,
    serverStreaming: responseStream,
  };
}

function describeFile({ name, packageName, imports, declarations }) {
  const outermost = declarations.filter(({ parent }) => fullName(parent) === packageName);
  const encoded = descriptor.FileDescriptorProto.encode({
    name,
    package: packageName,
    dependency: imports,
    syntax: 'proto3',
    messageType: describeMessages(outermost),
    enumType: describeEnums(outermost),
    service: outermost
      .filter((one) => one instanceof protobuf.Service)
      .map((service) => ({ name: service.name, method: service.methodsArray.map(describeMethod) })),
  }).finish();
  const symbols = declarations.flatMap((one) => [one, ...(one.methodsArray ?? [])]).map(fullName);
  return { name, imports, symbols, descriptor: Buffer.from(encoded).toString('base64') };
}

const files = process.argv.slice(2).map(parseFile);
root.resolveAll();
// Emit the data as a JSON string, so that it is not parsed until a client makes a reflection request.
console.log(`export const filesJson = ${JSON.stringify(JSON.stringify(files.map(describeFile)))};`);
