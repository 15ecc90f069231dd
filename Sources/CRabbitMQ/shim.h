// Makes rabbitmq-c's headers available to Swift, under their new or their old names.
//
// workq uses only the library's encoders and decoders. The socket header is for the tests, which compare workq's frames
// with the frames that the library sends.
#pragma once

#if __has_include(<rabbitmq-c/amqp.h>)
#include <rabbitmq-c/amqp.h>
#include <rabbitmq-c/framing.h>
#include <rabbitmq-c/tcp_socket.h>
#else
#include <amqp.h>
#include <amqp_framing.h>
#include <amqp_tcp_socket.h>
#endif
