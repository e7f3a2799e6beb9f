import { connect as connectStore } from 'conflux/client'
import { connect } from 'conflux/users'
import { connect as connectByHttp } from 'conflux/users/http'

declare const token: string | undefined

connectStore('http://127.0.0.1:8001', { token })
connect('http://127.0.0.1:4000', { token, guest: token })
connectByHttp('http://127.0.0.1:4000', { token, guest: token })
