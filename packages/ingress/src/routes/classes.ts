/** Finds the Ingresses for this controller: the class of an Ingress names its controller. */
import { type Ingress, type IngressClass, ingressControllerName } from '@flotilla/api';

/** The value of `spec.controller` in our IngressClasses. */
export const controllerName = ingressControllerName;
const defaultAnnotation = 'ingressclass.kubernetes.io/is-default-class';
/** The annotation that named the class before the field `ingressClassName` existed. */
const classAnnotation = 'kubernetes.io/ingress.class';

export function ownIngresses(ingresses: readonly Ingress[], classes: readonly IngressClass[]): readonly Ingress[] {
  const own = classes.filter(({ spec }) => spec.controller === controllerName);
  const names = new Set<string | undefined>(own.map(({ metadata }) => metadata.name));
  const isDefault = own.some(({ metadata }) => metadata.annotations?.[defaultAnnotation] === 'true');
  return ingresses.filter(({ metadata, spec }) => {
    const name = spec.ingressClassName ?? metadata.annotations?.[classAnnotation];
    return name === undefined ? isDefault : names.has(name);
  });
}
