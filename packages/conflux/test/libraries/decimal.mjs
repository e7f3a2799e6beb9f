import { Decimal } from 'decimal.js'

export const initialState = {
  balance: '0.1',
  lines: [
    { price: '19.99', count: 3 },
    { price: '0.07', count: 11 },
  ],
}

export const cases = {
  money(state) {
    state.balance = new Decimal(state.balance).plus('0.2').toString()
    const total = Decimal.sum(...state.lines.map(({ price, count }) => Decimal.mul(price, count)))
    state.share = total.dividedBy(7).toFixed(2, Decimal.ROUND_HALF_EVEN)
  },
  functions(state) {
    const results = [new Decimal(2).sqrt(), new Decimal('1.05').pow('2.5'), Decimal.ln(10)]
    state.results = results.map(String)
  },
  'a class with its own precision'(state) {
    state.third = Decimal.clone({ precision: 40 }).div(state.balance, 3).toString()
  },
}
