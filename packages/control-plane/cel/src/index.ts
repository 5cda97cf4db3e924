/** An implementation of the Common Expression Language (CEL), with Kubernetes' cost model and error messages. */
export type { Scope } from './checker/check.ts';
export type { DeclaredSize } from './checker/estimate.ts';
export { objectTouchesMax } from './cost/meter.ts';
export { type Environment, type Extensions, createEnvironment } from './environment.ts';
export { type Compiled, type Program, type Variables, compileExpression, isProgram } from './program.ts';
export { literalPatterns } from './syntax/literal-patterns.ts';
export { isKeyword } from './syntax/parser.ts';
export * as types from './types/type.ts';
export { type CelType, typeText } from './types/type.ts';

// These exports derive CEL types from OpenAPI schemas and CEL values from JSON.
export { type Declared, declaredSchema } from './schema/declared.ts';
export { type SchemaKeywords, withObjectFields } from './schema/keywords.ts';
export { schemaReader } from './schema/read.ts';
export { unescapeName } from './values/field-name.ts';
export { type Read, readAny, readAnyWithDoubles } from './values/json.ts';

// These exports provide RE2 regular expressions, which are also used for the `pattern` keyword of a schema.
export { matchGroups, matchSteps, matchesPattern, patternProblem } from './regex/pattern.ts';
export { patternWeight } from './regex/weight.ts';

// The remaining exports are the building blocks for CEL function libraries.
export {
  type CostModel,
  constantCost,
  listCost,
  objectCost,
  one,
  perCharacter,
  stringScanCost,
  sizeOfFirst,
} from './cost/model.ts';
export { type Range, exactly, nothing, scaleRange, sumRanges } from './cost/range.ts';
export {
  type Functions,
  type Overload,
  type Parameter,
  joinFunctions,
  memberOverload,
  globalOverload,
} from './functions/declaration.ts';
export * as parameters from './functions/parameters.ts';
export { opaqueType } from './functions/parameters.ts';
export { createMap } from './values/map.ts';
export { type Sign, inInt64, signOf } from './values/number.ts';
export { durationText, parseTimestamp, timestampText } from './values/time.ts';
export {
  type Made,
  type Opaque,
  type Value,
  type ValueMap,
  createFailure,
  hasKind,
  createList,
  none,
  createOptional,
  costSizeOf,
} from './values/value.ts';
