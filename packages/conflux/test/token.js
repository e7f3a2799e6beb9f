'use strict'

const { createHmac } = require('node:crypto')

/** The issuer is never contacted, because the tests give its key in a file. */
const LOGIN = {
  url: 'http://127.0.0.1/login',
  audience: 'tests',
  secret: 'a secret of the tests, of at least 32 bytes',
}

const expires = Math.floor(Date.now() / 1000) + 86_400

/** Returns the payload of a user's token. @param {string} sub @param {object} [more] */
const claimsOf = (sub, more) => ({ iss: LOGIN.url, aud: LOGIN.audience, exp: expires, sub, ...more })

/** Returns a JSON Web Token. @param {object} claims */
function tokenOf(claims) {
  const signed = [{ alg: 'HS256', typ: 'JWT' }, claims]
    .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
    .join('.')
  return `${signed}.${createHmac('sha256', LOGIN.secret).update(signed).digest('base64url')}`
}

module.exports = { LOGIN, claimsOf, tokenOf }
