/** Finds the Ingresses for this controller: the class of an Ingress names its controller. */
import { type Ingress, type IngressClass, ingressControllerName } from '@flotilla/api';

/** The value of `spec.controller` in our IngressClasses. */
export const controllerName = ingressControllerName;
const defaultAnnotation = 'ingressclass.kubernetes.io/is-default-class';
/** The annotation that named the class before the field `ingressClassName` existed. */
const classAnnotation = 'kubernetes.io/ingress.class';
/** On an IngressClass of ours: other class names, comma-separated, that it stands in for while they have no IngressClass. */
const aliasAnnotation = 'flotilla.dev/also-serves';

export const isOwnClass = ({ spec }: IngressClass): boolean => spec.controller === controllerName;

function classNameOf({ metadata, spec }: Ingress): string | undefined {
  return spec.ingressClassName ?? metadata.annotations?.[classAnnotation];
}

function aliasesOf({ metadata }: IngressClass): readonly string[] {
  return metadata.annotations?.[aliasAnnotation]?.match(/[^\s,]+/gu) ?? [];
}

/** Undefined if the Ingress's class does not exist, or if it names none and there is no default. */
export function findIngressClass(ingress: Ingress, classes: readonly IngressClass[]): IngressClass | undefined {
  const name = classNameOf(ingress);
  if (name === undefined) {
    const defaults = classes.filter(({ metadata }) => metadata.annotations?.[defaultAnnotation] === 'true');
    return defaults.find(isOwnClass) ?? defaults[0];
  }
  const named = classes.find(({ metadata }) => metadata.name === name);
  return named ?? classes.find((one) => isOwnClass(one) && aliasesOf(one).includes(name));
}

export function ownIngresses(ingresses: readonly Ingress[], classes: readonly IngressClass[]): readonly Ingress[] {
  return ingresses.filter((ingress) => findIngressClass(ingress, classes)?.spec.controller === controllerName);
}

/** Tells the user what to do about an Ingress that is not ours and has no address. */
export function unservedMessage(ingress: Ingress, classes: readonly IngressClass[]): string {
  const [name, found, own] = [classNameOf(ingress), findIngressClass(ingress, classes), classes.find(isOwnClass)];
  if (found)
    return `Controller ${found.spec.controller} of IngressClass "${found.metadata.name}" has not published an address: check that it runs`;
  if (name === undefined) return 'There is no default IngressClass: set spec.ingressClassName';
  const problem = `IngressClass "${name}" not found: install its controller`;
  if (!own) return problem;
  const annotation = `${aliasAnnotation}=${[...aliasesOf(own), name].join()}`;
  return `${problem}, or let Flotilla's serve it: kubectl annotate --overwrite ingressclass ${own.metadata.name} ${annotation}`;
}
