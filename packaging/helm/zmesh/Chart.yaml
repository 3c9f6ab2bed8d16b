apiVersion: v2
name: zmesh
description: Message mesh for ZeroMQ programs, without a broker
type: application
version: 0.2.3
appVersion: 0.2.3
