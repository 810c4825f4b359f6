/**
 * Makes `instanceof` recognize a class's instances from any copy of this package, since bundlers and reloaders evaluate
 * it more than once. Subclasses keep the usual check.
 */
export function brandClass(type: { readonly prototype: object }, name: string): void {
  const brand = Symbol.for(name);
  Object.defineProperty(type.prototype, brand, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: object, value: unknown): boolean {
      return this === type ? brand in Object(value) : Function.prototype[Symbol.hasInstance].call(this, value);
    },
  });
}
