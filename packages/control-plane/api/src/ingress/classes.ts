/** Selects the Ingresses that Flotilla's ingress controller serves: those whose IngressClass names this controller. */
import { shellWord } from '@flotilla/base';
import { ingressControllerName } from '../addons.ts';
import type { Annotation } from '../metadata-keys.ts';
import type { Ingress, IngressClass } from '../object.ts';

const defaultAnnotation = 'ingressclass.kubernetes.io/is-default-class';
/** The annotation that named the class before the field `ingressClassName` existed. */
const classAnnotation = 'kubernetes.io/ingress.class';
/**
 * Names further classes that Flotilla's ingress controller serves, as long as no IngressClass with such a name exists.
 * It counts only on an IngressClass of that controller.
 */
const aliasAnnotation = 'flotilla.dev/also-serves' satisfies Annotation<{
  on: 'IngressClass';
  value: 'list';
  writer: 'administrator';
  isPublic: true;
}>;

export const isOwnIngressClass = ({ spec }: IngressClass): boolean => spec.controller === ingressControllerName;

function classNameOf({ metadata, spec }: Ingress): string | undefined {
  return spec.ingressClassName ?? metadata.annotations?.[classAnnotation];
}

function aliasesOf({ metadata }: IngressClass): readonly string[] {
  return metadata.annotations?.[aliasAnnotation]?.match(/[^\s,]+/gu) ?? [];
}

/**
 * Returns the IngressClass of an Ingress. Returns undefined if the named class does not exist, or if the Ingress names
 * no class and there is no default class.
 */
export function findIngressClass(ingress: Ingress, classes: readonly IngressClass[]): IngressClass | undefined {
  const name = classNameOf(ingress);
  if (name === undefined) {
    const defaults = classes.filter(({ metadata }) => metadata.annotations?.[defaultAnnotation] === 'true');
    return defaults.find(isOwnIngressClass) ?? defaults[0];
  }
  const named = classes.find(({ metadata }) => metadata.name === name);
  return named ?? classes.find((one) => isOwnIngressClass(one) && aliasesOf(one).includes(name));
}

export function ownIngresses(ingresses: readonly Ingress[], classes: readonly IngressClass[]): readonly Ingress[] {
  return ingresses.filter((ingress) => findIngressClass(ingress, classes)?.spec.controller === ingressControllerName);
}

/**
 * Returns the warning for an Ingress that this controller does not serve and that has no address. It explains how to
 * fix the problem.
 */
export function explainUnservedIngress(ingress: Ingress, classes: readonly IngressClass[]): string {
  const [name, found, own] = [
    classNameOf(ingress),
    findIngressClass(ingress, classes),
    classes.find(isOwnIngressClass),
  ];
  if (found)
    return `Controller ${found.spec.controller} of IngressClass "${found.metadata.name}" has not published an address: check that it runs`;
  if (name === undefined) return 'There is no default IngressClass: set spec.ingressClassName';
  const problem = `IngressClass "${name}" not found: install its controller`;
  if (!own) return problem;
  const annotation = `${aliasAnnotation}=${[...aliasesOf(own), name].join()}`;
  return `${problem}, or let Flotilla's serve it: kubectl annotate --overwrite ingressclass ${shellWord(own.metadata.name)} ${shellWord(annotation)}`;
}
