type IsSame<One, Other> =
  (<T>() => T extends One ? 1 : 2) extends <T>() => T extends Other ? 1 : 2 ? true : false

/** `exact<Type>()(value)` compiles only if the value has exactly this type. Unlike an assignment, it refuses `any`. */
export declare function exact<Expected>(): <Actual>(
  value: Actual,
  ...mismatch: IsSame<Actual, Expected> extends true ? [] : [never]
) => void
