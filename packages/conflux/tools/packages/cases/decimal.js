import { Decimal } from 'decimal.js'

export default {
  money: () => [
    new Decimal('0.1').plus('0.2'),
    new Decimal('19.99').times(3).dividedBy(7).toDecimalPlaces(2, Decimal.ROUND_HALF_EVEN),
  ],
  functions: () => [
    new Decimal(2).sqrt(),
    new Decimal('1.05').pow('2.5'),
    Decimal.ln(10),
    Decimal.clone({ precision: 40 }).div(1, 3),
  ],
}
